# Copy this folder for each tenant.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: wsaios-acme
resources:
  - ../../base
  - operators.yaml
images:
  - {name: wsaios, newName: wsaios, newTag: 0.17.0}  # where you pushed the image
