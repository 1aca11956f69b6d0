# This file uses the Alertmanager configuration format. Alerts notify nobody until the receiver has an integration.
# Run `systemctl reload pharos` after a change. The manual lists all integrations, at /docs?page=alerting on this node.
route:
  receiver: default
  group_by: [alertname]

receivers:
  - name: default
    # webhook_configs:
    #   - url: http://localhost:5001/
