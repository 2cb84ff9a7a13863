apiVersion: v2
name: tandem
description: Kubernetes operator for Tandem, a replicated key-value server with automatic failover
type: application
version: 0.3.0
appVersion: "0.3.0"
kubeVersion: ">=1.33.0-0"
keywords: [redis, replication, operator]
