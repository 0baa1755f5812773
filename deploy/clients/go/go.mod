module sluice/deploy/clients/go

go 1.27.0
