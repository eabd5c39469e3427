apiVersion: v2
name: weida
description: A message broker whose acknowledgement is evidence
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.30.0-0"
