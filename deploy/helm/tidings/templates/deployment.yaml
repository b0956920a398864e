{{- $secrets := dict "bus" .Values.bus.credsSecret "tls" .Values.tlsSecret "tokens" .Values.tokensSecret }}
{{- $standalone := include "tidings.standalone" . }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "tidings.metadata" . | nindent 2 }}
spec:
  {{- if $standalone }}
  replicas: {{ min 1 .Values.replicaCount }}
  # Two servers cannot share a data directory.
  strategy:
    type: Recreate
  {{- else }}
  replicas: {{ .Values.replicaCount }}
  # Lets the clients of one pod reconnect before the next is drained.
  minReadySeconds: 15
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  {{- end }}
  selector:
    matchLabels:
      {{- include "tidings.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "tidings.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        checksum/config: {{ include "tidings.config" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "tidings.name" . }}
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ add .Values.termination.delaySeconds .Values.termination.drainSeconds }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        {{- if $standalone }}
        # Otherwise each start would open the private files to the group.
        fsGroupChangePolicy: OnRootMismatch
        {{- end }}
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: tidings
          image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [serve]
          env:
            {{- include "tidings.env" . | trim | nindent 12 }}
          ports:
            - {name: http, containerPort: 8080, protocol: TCP}
            - {name: proxy, containerPort: 8081, protocol: TCP}
            - {name: mark, containerPort: 6309, protocol: UDP}
            - {name: peers, containerPort: 6310, protocol: TCP}
            - {name: metrics, containerPort: 9310, protocol: TCP}
          # Liveness ignores NATS, Postgres and the bucket, so their outages restart nothing.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          {{- with .Values.termination.delaySeconds }}
          lifecycle:
            preStop:
              sleep:
                seconds: {{ . }}
          {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/tidings/config, readOnly: true}
            {{- range $name, $secret := $secrets }}
            {{- if $secret }}
            - {name: {{ $name }}, mountPath: /etc/tidings/{{ $name }}, readOnly: true}
            {{- end }}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: data
          {{- if $standalone }}
          persistentVolumeClaim:
            claimName: {{ include "tidings.name" . }}
          {{- else }}
          # Caches only.
          emptyDir: {}
          {{- end }}
        - name: config
          configMap:
            name: {{ include "tidings.name" . }}
        {{- range $name, $secret := $secrets }}
        {{- if $secret }}
        - name: {{ $name }}
          secret:
            secretName: {{ $secret | quote }}
            # 0440
            defaultMode: 288
        {{- end }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      topologySpreadConstraints:
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "tidings.selector" $ | nindent 14 }}
        {{- end }}
      {{- range $key := list "affinity" "imagePullSecrets" "nodeSelector" "tolerations" }}
      {{- with get $.Values $key }}
      {{ $key }}:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
