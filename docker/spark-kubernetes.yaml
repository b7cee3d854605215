# A Spark job on Kubernetes, in the image of Dockerfile.spark-kubernetes; see docs/spark/cluster.md.
apiVersion: v1
kind: ServiceAccount
metadata: {name: spark-driver, namespace: streams}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: spark-driver, namespace: streams}
rules:
  - apiGroups: [""]
    resources: [pods, services, configmaps, persistentvolumeclaims]
    verbs: [get, list, watch, create, delete, deletecollection, patch, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: spark-driver, namespace: streams}
subjects: [{kind: ServiceAccount, name: spark-driver, namespace: streams}]
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: spark-driver}
---
apiVersion: v1
kind: Service
metadata: {name: clicks-driver, namespace: streams}
spec:
  clusterIP: None
  selector: {job: clicks, spark: driver}
  ports: [{name: driver, port: 7078}, {name: blocks, port: 7079}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: clicks-job, namespace: streams}
data:
  executor.yaml: |
    apiVersion: v1
    kind: Pod
    spec:
      affinity:
        podAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: {matchLabels: {app.kubernetes.io/name: odradek, app.kubernetes.io/component: broker}}
      containers:
        - name: executor
          image: registry.example/odradek-spark:1
          securityContext: {allowPrivilegeEscalation: false}
---
apiVersion: batch/v1
kind: Job
metadata: {name: clicks, namespace: streams}
spec:
  backoffLimit: 6
  template:
    metadata:
      labels: {job: clicks, spark: driver}
    spec:
      serviceAccountName: spark-driver
      restartPolicy: Never
      securityContext: {runAsNonRoot: true, runAsUser: 185}
      containers:
        - name: driver
          image: registry.example/odradek-spark:1
          command: [/opt/spark/bin/spark-submit]
          args:
            - --master=k8s://https://kubernetes.default.svc
            - --conf=spark.kubernetes.namespace=streams
            - --conf=spark.kubernetes.container.image=registry.example/odradek-spark:1
            - --conf=spark.kubernetes.driver.pod.name=$(POD)
            - --conf=spark.kubernetes.authenticate.serviceAccountName=spark-driver
            - --conf=spark.kubernetes.executor.podTemplateFile=/job/executor.yaml
            - --conf=spark.kubernetes.executor.podTemplateContainerName=executor
            - --conf=spark.driver.host=clicks-driver.streams.svc
            - --conf=spark.driver.port=7078
            - --conf=spark.driver.blockManager.port=7079
            - --conf=spark.executor.instances=3
            - --conf=spark.executor.cores=2
            - --conf=spark.executor.memory=1g
            - --conf=spark.executor.memoryOverhead=1g
            - local:///opt/odradek/odradek-job.py
            - topic-report
            - --topics=clicks
            - --json
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ODRADEK_BOOTSTRAP_SERVERS, value: "odradek.streams.svc:9092"}
          resources: {requests: {cpu: "1", memory: 2Gi}, limits: {memory: 2Gi}}
          volumeMounts: [{name: job, mountPath: /job}]
      volumes: [{name: job, configMap: {name: clicks-job}}]
