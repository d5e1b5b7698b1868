apiVersion: v2
name: shoal
description: A clustered MQTT broker that acknowledges only what a majority of nodes has stored
type: application
version: 0.10.0-dev
appVersion: "0.10.0-dev"
kubeVersion: ">=1.28.0-0"
home: https://github.com/shoalmq/shoal
sources: [https://github.com/shoalmq/shoal]
keywords: [mqtt, broker, iot, messaging]
