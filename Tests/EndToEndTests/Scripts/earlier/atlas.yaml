node:
  id: "atlas-node-1"
  address: "localhost:8080"
  data_dir: "./kept"
  region_id: 2
storage:
  sync_writes: true
  gc_interval: 5m
  value_log_gc_ratio: 0.5
transport:
  port: 8080
  max_recv_msg_size: 4194304
consensus:
  fast_path_enabled: true
region:
  write_strategy: local
  read_strategy: nearest
logging:
  level: info
  format: text
  output: stdout
network:
  port: 6379
