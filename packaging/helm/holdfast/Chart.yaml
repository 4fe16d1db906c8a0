apiVersion: v2
name: holdfast
description: A Redis-compatible store that fails over in about a second and loses no acknowledged write
version: 0.4.0
appVersion: 0.4.0
# For the sleep action of a preStop hook.
kubeVersion: ">=1.30.0-0"
