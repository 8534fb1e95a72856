# One tenant's installation. Apply it through a folder of ../tenants, which gives it a namespace.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../app
  - namespace.yaml
  - network.yaml
  - rbac.yaml
  - postgres.yaml
  - redis.yaml
  - scheduler.yaml
  - worker.yaml
