# The ConfigMap's name ends in a hash of the file, so a change to the file replaces the pods.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
configMapGenerator:
  - name: wsaios
    files: [wsaios.toml]
