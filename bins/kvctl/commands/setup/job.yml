rule_files:
  - quorate/alerts.yml
scrape_configs:
  - job_name: quorate
    scrape_interval: 15s
    scheme: https
    tls_config: {ca_file: quorate/ca.crt}
    basic_auth: {username: monitor, password_file: quorate/monitor.secret}
    file_sd_configs: [{files: [quorate/targets.json]}]
