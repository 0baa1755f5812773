package config

import "sluice/node/report/webhook"

func (v *validator) webhooks() {
	webhook.Check(v.c.Webhooks, v.fail)
	for i, e := range v.c.Webhooks {
		if !e.SelectsAll() {
			v.organizations(webhook.Key(i)+".organizations", e.Organizations)
		}
	}
}
