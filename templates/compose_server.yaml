# The code names this host, so the server has the settings of {{compose_file}}.
image: {{server_image}}
port: {{server_port}}
protocol: tcp
volumes: ['{{server}}-data:{{server_data}}']
{{?server_env}}env:
  {{*server_env}}
rollout: {watch: off}
