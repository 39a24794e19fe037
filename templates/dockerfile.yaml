# The image is built from the {{dockerfile}} by buildah, podman or docker.
build:
  context: {{context}}
  file: {{build_file}}
run: {{command|yaml}}
{{?listens}}# The container must listen on $PORT: the key "port", or else the lowest exposed port, or else 8080.
{{?listens}}port: {{port}}
{{?env}}env:
  {{*env}}
