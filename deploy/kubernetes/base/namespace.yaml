apiVersion: v1
kind: Namespace
metadata:
  name: wsaios  # the tenant's kustomization replaces it
  labels: {pod-security.kubernetes.io/enforce: restricted}
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: tenant}
spec:
  hard:
    pods: "30"
    requests.cpu: "8"
    requests.memory: 16Gi
    limits.memory: 32Gi
    requests.storage: 50Gi
    services.loadbalancers: "0"
    services.nodeports: "0"
