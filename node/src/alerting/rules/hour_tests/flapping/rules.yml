groups:
- name: fast
  interval: 15s
  rules:
  - {record: "job:requests:rate1m", expr: "sum by (job) (rate(requests_total[1m]))"}
  - {record: "job:requests:ratio", expr: "job:requests:rate1m / ignoring (job) group_left () sum(job:requests:rate1m)"}
  - {alert: Down, expr: up == 0, for: 45s, labels: {severity: page, at: "{{ $labels.job }}-{{ $externalLabels.zone }}"}, annotations: {text: "{{ $value }}"}}
  - {alert: Kept, expr: up == 0, keep_firing_for: 2m}
  - {record: "alerts:count", expr: "count by (alertname, alertstate) (ALERTS)"}
- name: slow
  labels: {team: ops}
  rules:
  - {record: "temp:avg", expr: "avg_over_time(temp[3m])", labels: {floor: ""}}
  - {record: "temp:up", expr: "temp > temp offset 1m"}
  - {alert: Hot, expr: temp > 20, for: 2m, keep_firing_for: 3m, labels: {level: "{{ if gt $value 24.0 }}high{{ else }}low{{ end }}", storey: "{{ $labels.floor }}"}}
  - {alert: Gone, expr: 'absent(temp{room="east"})'}
  - {record: "latency:rate", expr: "rate(latency[2m])"}
  - {record: "latency:p90", expr: "histogram_quantile(0.9, latency:rate)"}
  - {record: since, expr: "time() - ALERTS_FOR_STATE"}
- name: failing
  interval: 30s
  limit: 2
  rules:
  - {record: limited, expr: temp > 19}
  - {record: unique, expr: temp > 21, labels: {room: "", floor: ""}}
  - {record: paired, expr: "up == 0 and on () (vector(1) * on () (temp > 22))"}
  - {alert: Same, expr: temp > 22, labels: {room: all, floor: ""}}
- name: shared
  interval: 30s
  rules:
  - {record: hot_or_cold, expr: 'temp > 20'}
  - {record: hot_or_cold, expr: '-temp < -15 and temp <= 20'}
  - {record: both, expr: 'temp > 18'}
  - {record: both, expr: 'temp < 22'}
- name: late
  interval: 1m
  query_offset: 1m
  rules:
  - {record: late, expr: "temp"}
  - {alert: Late, expr: temp > 20, for: 2m}
