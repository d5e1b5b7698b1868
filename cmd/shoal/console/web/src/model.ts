// Answers of the API, as far as the typed views read them. admin/openapi.json describes the fields.

export interface Page<T> {
  items: T[];
  next?: string;
  missing?: string[];
  note?: string;
}

export interface Counts {
  topics: number;
  retained: number;
  messages: number;
  rate: number;
}

export interface TopicRow extends Counts {
  name: string;
  branch?: boolean;
  preview?: string;
}

export interface SilentNode {
  node: string;
  reason: string;
}

export interface TopicList {
  items: TopicRow[];
  more: number;
  total: Counts;
  since: string;
  sampling: number;
  full?: boolean;
  silent?: SilentNode[];
}

export interface Properties {
  payload_format?: number;
  expiry_seconds?: number;
  content_type?: string;
  response_topic?: string;
  correlation_data_base64?: string;
  user?: { name: string; value: string }[];
}

export interface TopicMessage {
  time: string;
  node: string;
  publisher?: string;
  qos: number;
  retain?: boolean;
  bytes: number;
  payload_base64?: string;
  sparkplug?: string;
  truncated?: boolean;
  properties?: Properties;
}

export interface TopicMessages {
  items: TopicMessage[];
  next: string;
  skipped?: boolean;
  silent?: SilentNode[];
}

export interface RetainedMessage {
  publisher?: string;
  qos: number;
  age_seconds: number;
  expires_seconds?: number;
  payload?: string;
  payload_base64?: string;
  sparkplug?: string;
  properties?: Properties;
}

export interface History {
  name: string;
  topics: string[];
  max_age_seconds?: number;
  max_bytes: number;
  declared?: boolean;
  shard: string;
  node: string;
  messages: number;
  bytes: number;
  disk_bytes: number;
  oldest?: string;
  newest?: string;
  removed_for_age: number;
  removed_for_size: number;
  removed_for_disk: number;
  missing?: number;
}

export interface HistoryMessage {
  time: string;
  publisher?: string;
  qos: number;
  retain?: boolean;
  payload?: string;
  payload_base64?: string;
  properties?: Properties;
}

export interface HistoryStats {
  items: { topic: string; start: string; count: number; min: number; mean: number; max: number }[];
  next?: string;
  missed?: number;
}

export interface TraceEvent {
  time: string;
  node: string;
  kind: string;
  client?: string;
  publisher?: string;
  user?: string;
  address?: string;
  topic?: string;
  qos?: number;
  packet_id?: number;
  shard?: string;
  target?: string;
  reason?: string;
  count?: number;
}

export interface Affected {
  kind: string;
  name?: string;
}

export interface HealthProblem {
  kind: string;
  severity: string;
  since: string;
  since_seconds: number;
  summary: string;
  affected?: Affected[];
  more_affected?: number;
  action: string;
}

export interface Disk {
  node: string;
  free_bytes: number;
  total_bytes: number;
}

export interface HealthReport {
  status: string;
  complete: boolean;
  time: string;
  problems: HealthProblem[];
  connections: number;
  longest_backlog?: { client: string; connector?: string; queued: number; limit?: number; full_in_seconds?: number };
  disks?: Disk[];
}

export interface TrafficSample {
  time: string;
  received: number;
  delivered: number;
  lost: number;
  lost_messages?: number;
  losses_only?: boolean;
}

export interface Moment {
  time: string;
  ago_seconds: number;
}

export interface Connection {
  user?: string;
  address?: string;
  listener?: string;
  protocol?: number;
  unknown?: string;
}

export interface Device {
  client: string;
  user?: string;
  state: string;
  being_denied: boolean;
  node?: string;
  address?: string;
  listener?: string;
  protocol?: number;
  keep_alive_seconds: number;
  will_topic?: string;
  end_reason?: string;
  first_seen?: Moment;
  connected_at?: Moment;
  last_seen?: Moment;
  last_publish?: Moment;
  last_denied?: Moment;
  last_refused?: Moment;
  connects: number;
  published: number;
  delivered: number;
  denied: number;
  refused: number;
  denied_topic?: string;
  denied_reason?: string;
  refused_reason?: string;
}

export interface User {
  name: string;
  description?: string;
  groups?: string[];
  client_id?: string;
  expires?: string;
  expired?: boolean;
  disabled?: boolean;
  created: string;
  secrets: { id: number; kind: string; created: string }[];
  rule_count: number;
  note?: string;
}

export interface UserResult {
  user: User;
  secret?: string;
  note?: string;
}

export interface Group {
  name: string;
  members: number;
  rule_count: number;
}

// A Rule's other keys are its conditions.
export interface Rule {
  allow?: string[];
  deny?: string[];
  topics?: string[];
  [condition: string]: unknown;
}

export interface RuleList {
  rules: Rule[];
  default?: string;
  revision: string;
  note?: string;
}

export interface AccessAnswer {
  allowed: boolean;
  reason: string;
  note?: string;
  listeners?: { listener: string; login?: string; allowed: boolean; reason: string }[];
}
