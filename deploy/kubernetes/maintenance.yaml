# A pod for kvorum check, recover and restore on the volume of a stopped node.
# Generated from deploy/helm/kvorum by deploy/helm/generate.sh. See docs/operations/kubernetes.md.

apiVersion: v1
kind: Pod
metadata:
  name: kvorum-maintenance
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    fsGroup: 1000
    fsGroupChangePolicy: OnRootMismatch
    runAsGroup: 1000
    runAsNonRoot: true
    runAsUser: 1000
    seccompProfile:
      type: RuntimeDefault
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  containers:
    - name: kvorum
      image: kvorum:local
      terminationMessagePolicy: FallbackToLogsOnError
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: { drop: [ALL] }
      command: [sleep, '86400']
      resources:
        requests: { cpu: 250m, memory: 1Gi }
        limits: { memory: 1Gi }
      volumeMounts:
        - { name: data, mountPath: /data }
  volumes:
    - name: data
      persistentVolumeClaim: { claimName: data-kvorum-0 }
