module sluice/docs/examples/webapp/check/guard

go 1.27.0

require sluice/deploy/clients/go v0.0.0

replace sluice/deploy/clients/go => ../../../../../deploy/clients/go
