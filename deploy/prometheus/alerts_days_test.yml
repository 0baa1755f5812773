# Histories that last for days. promtool evaluates every rule at each step, so this file takes longer steps than alerts_test.yml.
rule_files:
  - alerts.yml
evaluation_interval: 1h
tests:
  - name: an old key for secrets at rest rings after three days, unless it was removed
    interval: 1h
    input_series:
      - series: 'sluice_secrets_keys{job="sluice",instance="a"}'
        values: '2x80'
      - series: 'sluice_secrets_keys{job="sluice",instance="b"}'
        values: '1x80'
      - series: 'sluice_secrets_keys{job="sluice",instance="c"}'
        values: '2x1 1x80'
    alert_rule_test:
      - {eval_time: 71h, alertname: SluiceSecretsKeyLeft, exp_alerts: []}
      - eval_time: 73h
        alertname: SluiceSecretsKeyLeft
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "a still has an old key for secrets at rest"
              description: "It has 2 keys."
              action: "Finish the rotation (sluice_secrets_key_rotated): sluice secret status says whether to rotate or to remove the old key. Keep that key for older backups."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#the-key-for-secrets-at-rest"
