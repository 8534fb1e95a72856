# WSAIOS does not call the Kubernetes API, so its pods get no token and no role.
apiVersion: v1
kind: ServiceAccount
metadata: {name: wsaios}
automountServiceAccountToken: false
---
# No right to change a pod's template or to exec into it: either would reveal the secrets.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: operator}
rules:
  - apiGroups: [""]
    resources: [pods, pods/log, services, events, resourcequotas]
    verbs: [get, list, watch]
  - apiGroups: [apps]
    resources: [deployments, statefulsets]
    verbs: [get, list, watch]
  - apiGroups: [apps]
    resources: [deployments/scale]
    resourceNames: [worker]
    verbs: [get, patch, update]
