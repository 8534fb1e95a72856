# Embed docstrings of the standard library, and find those that are nearly the same.
# It needs the extras `workflows` and `embeddings`. In this folder, run:
#
#   wsaios model pull all-MiniLM-L6-v2
#   wsaios workflow run near_duplicates.yaml
name: near-duplicates
input:
  modules: {type: array, default: [string, shutil, os.path, statistics, heapq, bisect]}
steps:
  - id: collect
    handler: near_duplicates:collect
    args: {modules: "${input.modules}"}
  - id: embed
    model: all-MiniLM-L6-v2
    foreach: steps.collect.result
    args: {text: "${item.text}"}
    depends_on: [collect]
  - id: pairs
    handler: near_duplicates:pairs
    args: {docs: "${steps.collect.result}", vectors: "${steps.embed.result}", threshold: 0.8}
    depends_on: [collect, embed]
  - id: report
    handler: near_duplicates:report
    args: {pairs: "${steps.pairs.result}"}
    depends_on: [pairs]
output: ${steps.report.result}
