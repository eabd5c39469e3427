apiVersion: v2
name: weida
description: A message broker whose acknowledgement is evidence
version: 0.9.0
appVersion: 0.9.0
kubeVersion: ">=1.30.0-0"
