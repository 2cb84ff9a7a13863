apiVersion: v2
name: tandem-crds
description: Custom resource definitions of Tandem
type: application
version: 0.3.0
appVersion: "0.3.0"
kubeVersion: ">=1.33.0-0"
