apiVersion: v2
name: sluice
description: API authentication and rate limits without a central store
type: application
# deploy/release sets both.
version: 0.16.0
appVersion: 0.16.0
