apiVersion: v2
name: tandem-database
description: A Tandem database with automatic failover, for clients of Redis. It needs the Tandem operator
type: application
version: 0.3.0
appVersion: "0.3.0"
kubeVersion: ">=1.33.0-0"
keywords: [redis, valkey, database]
