# Rules for the demo: one recording rule and two alerts.
groups:
  - name: demo
    interval: 5s
    rules:
      - record: job:prometheus_http_requests:rate1m
        expr: sum by (job) (rate(prometheus_http_requests_total[1m]))
      - alert: Watchdog
        expr: vector(1)
        for: 10s
        labels: {severity: none}
        annotations:
          summary: This alert always fires. If it stops arriving, alerting is broken.
      - alert: TargetDown
        expr: up == 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} of job {{ $labels.job }} is down."
