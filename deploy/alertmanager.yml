# Notifications of `make run` and `make demo`. They go to webhook.py, which prints them in the terminal.
route:
  receiver: terminal
  group_by: [alertname]
  group_wait: 5s
  group_interval: 10s
  repeat_interval: 5m

receivers:
  - name: terminal
    webhook_configs:
      - url: http://127.0.0.1:9199/
