# Lets KEDA keep as many worker pods as the scheduler asks for. Apply it in the tenant's namespace, and add to wsaios.toml:
#
#   [alerts.scale.remote]
#   most = 8
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata: {name: worker}
spec:
  scaleTargetRef: {name: worker}
  minReplicaCount: 1
  maxReplicaCount: 8
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        scaleDown: {stabilizationWindowSeconds: 0}  # the scheduler has already waited
  triggers:
    - type: prometheus
      metricType: AverageValue
      metadata:
        # It must scrape the schedulers' port 9420, as monitoring/prometheus-kubernetes.yml does.
        serverAddress: http://prometheus.monitoring:9090
        # With several tenants in one Prometheus, also select this one's namespace.
        query: max(wsaios_desired_replicas{lane="remote"})
        threshold: "1"
        ignoreNullValues: "false"  # without a leader there is no value; keep the workers then
