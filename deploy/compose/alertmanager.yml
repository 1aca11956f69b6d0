# Alerts are visible in the web UI and can be silenced. Configure a receiver here to get notifications.
route: {receiver: nobody}
receivers:
  - name: nobody
