# With spa, a page that has no file gets index.html, as a single-page application needs.
static: {spa: {{spa}}}
dir: {{upload}}
{{?has_sources}}gitignore: true
{{?has_sources}}include: [{{include|list}}]
ignore: ['.env*', flotilla.yaml{{ignore}}]
