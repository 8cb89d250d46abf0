apiVersion: v2
name: multimaster
description: A multi-master PostgreSQL cluster with automatic failover
type: application
version: 2.0.0
appVersion: "2.0.0"
kubeVersion: ">=1.27.0-0"
keywords: [postgresql, database, high-availability]
