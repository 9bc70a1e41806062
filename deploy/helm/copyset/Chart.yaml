apiVersion: v2
name: copyset
description: Replicated S3 object store
type: application
version: 0.3.0
appVersion: "0.3.0"
kubeVersion: ">=1.25.0-0"
