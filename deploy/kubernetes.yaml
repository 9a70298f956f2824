# Three nodes with TLS and keys, for Kubernetes 1.28 or later. docs/operating/kubernetes.md has the steps.
apiVersion: v1
kind: Service
metadata: {name: raftbook}
spec:
  clusterIP: None
  publishNotReadyAddresses: true          # A node gets ready only after it has found its peers.
  selector: {app: raftbook}
  ports: [{name: api, port: 8101}, {name: peer, port: 7101}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: raftbook}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: raftbook}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: raftbook}
spec:
  serviceName: raftbook
  replicas: 3
  ordinals: {start: 1}                    # The pod raftbook-1 is the node n1.
  podManagementPolicy: Parallel           # One node alone never gets ready.
  # Kubernetes' own rolling update can take two nodes away, so kubernetes-restart.sh replaces the pods.
  updateStrategy: {type: OnDelete, rollingUpdate: null}     # Without the null, `apply` cannot change the type.
  minReadySeconds: 35                     # That script's pause. It must be longer than DNS keeps an old address.
  selector: {matchLabels: {app: raftbook}}
  template:
    metadata: {labels: {app: raftbook}}
    spec:
      enableServiceLinks: false           # The nodes find each other by DNS.
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30   # A node stops within 25 s.
      securityContext: {runAsNonRoot: true, runAsUser: 10001, fsGroup: 10001, fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:          # One pod on each machine, also while fewer than three machines exist.
        - {maxSkew: 1, minDomains: 3, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: raftbook}}}
      containers:
        - name: node
          image: registry.example/raftbook:1      # Replace it with the image that you built.
          args: [node, start, --config, /etc/raftbook/raftbook.toml, --id, n$(ORDINAL)]
          env:
            - {name: ORDINAL, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
            - {name: RAFTBOOK_SECURITY_CERTIFICATE_FILE, value: /etc/raftbook/certs/own.pem}
            - {name: RAFTBOOK_SECURITY_KEY_FILE, value: /etc/raftbook/certs/own.key}
          securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          resources: {requests: {memory: 1Gi}, limits: {memory: 1Gi}}
          readinessProbe: {httpGet: {path: /readyz, port: 8101, scheme: HTTPS}, periodSeconds: 2, timeoutSeconds: 3}     # not ?noleader
          volumeMounts:
            - {name: data, mountPath: /var/lib/raftbook}
            - {name: tmp, mountPath: /tmp}
            - {name: config, mountPath: /etc/raftbook/raftbook.toml, subPath: raftbook.toml}
            # Each pod sees only its own key.
            - {name: certs, mountPath: /etc/raftbook/certs/ca.pem, subPath: ca.pem}
            - {name: certs, mountPath: /etc/raftbook/certs/own.pem, subPathExpr: n$(ORDINAL).pem}
            - {name: certs, mountPath: /etc/raftbook/certs/own.key, subPathExpr: n$(ORDINAL).key}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: config, configMap: {name: raftbook}}
        - {name: certs, secret: {secretName: raftbook, defaultMode: 0440}}      # The node refuses the default, 0644.
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 20Gi}}}
