# Prometheus: scrapes all instances of the service `web`, discovered from SRV records.
scrape_configs:
  - job_name: web
    dns_sd_configs:
      - names: [_web._tcp.service.local]
        refresh_interval: 15s
