# Prometheus: scrapes all instances of the service `web`, discovered from SRV records.
# The `peers.` name keeps an instance that fails its checks, so that `up == 0` can fire. It also has those that are
# starting or drained, so give that rule a `for` clause. An instance that is deregistered or expires leaves the name;
# rollcall's own alerts `crashed` and `expired` report that.
scrape_configs:
  - job_name: web
    dns_sd_configs:
      - names: [peers.web.service.local]
        refresh_interval: 15s
