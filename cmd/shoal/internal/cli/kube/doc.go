// Package kube has the commands that the jobs of the Helm chart run in Kubernetes. One creates the chart's secrets, and one
// applies its definitions. The third checks an upgrade before the StatefulSet changes. If the upgrade lowers the number of pods,
// it can first remove their nodes from the cluster.
package kube
