apiVersion: v2
name: a2
description: One region of a2, a Redis-compatible active-active database
version: 0.12.0
appVersion: "0.12.0"
kubeVersion: ">=1.28.0-0"
