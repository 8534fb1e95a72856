# `make site` builds the manual into build/site. The pages and their order come from tools/site_hooks.py and docs/README.md.
site_name: WSAIOS
site_description: A durable scheduler for AI work, in Python.
site_dir: build/site
use_directory_urls: false
strict: true
hooks: [tools/site_hooks.py]

theme:
  name: material
  font: false
  features: [navigation.tabs, navigation.sections, navigation.footer, search.highlight, content.code.copy]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default}
    - {media: "(prefers-color-scheme: dark)", scheme: slate}

plugins:
  - search:
      # Besides the default separators, so that `timeout_s` is found in `models.chat.timeout_s` and in `[alerts]`.
      # Articles count as separators too. Each word of a query is a prefix, so the "a" in "retry a task" would match too much.
      # Don't add a capturing group: the theme embeds this in a pattern of its own to highlight words.
      separator: '[\s\-.,:=\[\]()"/]+|^[Aa]n?$|^[Tt]he$'
      # The default filter drops common words, but `most` and `then` are configuration keys.
      pipeline: []

extra_css: [site.css]
extra_javascript: [copy_commands.js, search_options.js]

markdown_extensions:
  - toc: {permalink: true, toc_depth: 3}
  - pymdownx.highlight
  - pymdownx.superfences

not_in_nav: |
  /README.zh-CN.md
  /docs/README.md
  /docs/adr/0*.md
  /benchmarks/*.md
  /tests/README.md

validation:
  omitted_files: warn
  anchors: warn
  unrecognized_links: warn
