// Package kube runs a real Kubernetes with one node, for tests. It needs root, cgroups of version 1, and the programs
// of `.ci/install kubernetes`.
//
// The cluster has an API server with RBAC and Pod Security admission, the controllers, the scheduler, a kubelet with
// containerd, kube-proxy, CoreDNS for cluster.local, and a default StorageClass with 100 volumes. Nothing enforces a
// NetworkPolicy. The scripts in the folder files start it.
//
// The cluster has cgroups and namespaces of its own, and no route out. It changes no setting of the machine, and ends
// with the process that started it. Several clusters can run at once. Inside, /etc, /run, /var/lib and /var/log are
// the cluster's, and the other files are the machine's.
//
// A test calls Start. The command in ./up starts a cluster for work by hand.
//
// .ci/run long packaging/helm runs its tests on Kubernetes 1.34 with one node, from fuzz/testbed/kube. The cluster has
// a kubelet with containerd, kube-proxy, DNS and local volumes. Nothing in it enforces a NetworkPolicy. It needs root
// and cgroups of version 1.
//
// Each cluster has namespaces and cgroups of its own, and no route out. .ci/run long fuzz/testbed/kube checks that it
// changes no setting of the machine, and that nothing survives a kill. To work with a cluster by hand:
//
//	eval "$(.ci/install kubernetes)"
//	go run ./fuzz/testbed/kube/up /tmp/kube
//
// The cluster runs until you interrupt that command. In another terminal:
//
//	packaging/build --host-image
//	/tmp/kube/load-image dist/*.oci.tar
//	/tmp/kube/enter kubectl get nodes
package kube
