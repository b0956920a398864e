apiVersion: v2
name: tidings
description: One Tidings realtime server, or a cluster on NATS JetStream and a bucket.
type: application
version: 0.6.0
appVersion: "0.6.0"
# For the `sleep` action of the preStop hook.
kubeVersion: ">=1.30.0-0"
