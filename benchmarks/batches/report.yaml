name: report
input: {reviews: {type: array}}
steps:
  - id: label
    model: openai:gpt-6-luna
    foreach: input.reviews
    prompt: "Is this customer happy? {review}"
    labels: [positive, negative]
  - id: summary
    model: openai:gpt-6-luna
    args: {prompt: "Sum up these ratings: ${steps.label.result}"}
    depends_on: [label]
output:
  reviews: ${input.reviews}
  rating: ${steps.label.result}
  summary: ${steps.summary.result}
