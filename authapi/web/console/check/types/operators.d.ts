// What the console reads from the calls that the OpenAPI document does not describe. node/adminapi declares them.

interface Session {
  door: 'users' | 'operators';
  signed_in: boolean;
  csrf_token?: string;
  /** The user whom the page shows. The page adds it. */
  user_id?: string;
  registration_open?: boolean;
  providers?: string[];
  mail?: boolean;
  no_passwords?: boolean;
  require_second_factor?: boolean;
  scope_resources?: string[];
  self_service?: string[];
  public_url?: string;
  name?: string;
  role?: 'read' | 'operate';
  cluster?: string;
  node?: string;
  plans?: string[];
}

interface ClusterNode {
  id: string;
  name: string;
  peer_address: string;
  version: string;
  role: 'leader' | 'voter' | 'nonvoter';
  alive: boolean;
  lag: number | null;
  settings_version: number | null;
  problems: string[];
}

interface Cluster {
  leader: string;
  term: number;
  nodes: ClusterNode[];
  voters: number;
  voters_answering: number;
  voters_working: number;
  may_fail: number;
  problems: string[];
  causes: string[];
  advice: string[];
  warnings?: string[];
  outages?: string[];
  lost_allowances?: { detail: string }[];
  domains?: { name: string; expires_at: string | null; next_order_at: string; overdue: boolean }[] | null;
}

type Series = Record<string, (number | null)[]>;

interface NodeFigures {
  id: string;
  name: string;
  answered: boolean;
  console_url: string;
  started_at: string | null;
  disks: { volume: string; free_bytes: number; size_bytes: number; level: 'enough' | 'low' | 'critical' }[];
  certificates: { listener: string; expires_at: string; failing: boolean }[];
  backup: { newest_at: string | null; interval_seconds: number; failures: number } | null;
}

interface Figures {
  answered_by: string;
  step_seconds: number;
  times: number[];
  series: Series;
  refused_by_policy: Series;
  counts?: Series;
  refused_counts?: Series;
  units_beyond_limits: number;
  nodes: NodeFigures[];
}

interface RequestRecord {
  time: string;
  request_id?: string;
  node: string;
  client?: string;
  method?: string;
  host?: string;
  path?: string;
  route?: string;
  status: number;
  code?: string;
  duration_ms?: number;
  bytes?: number;
  upstream?: string;
  key_id?: string;
  user_id?: string;
  issuer?: string;
  organization_id?: string;
  owner?: string;
  refused_by?: string[];
  shadow_refused_by?: string[];
  values?: string;
  setting?: string;
  costs?: { policy: string; units?: number; basis: string }[];
}

interface Requests {
  data: RequestRecord[];
  more: boolean;
  since: string | null;
  missing_nodes: string[];
  older_nodes: string[];
}

type StoppedKeys = { count: number; complete: boolean; detail: string };
type WorkingKeys = Pick<Schemas['StandingAccess'], 'api_keys' | 'more'>;
type User = Schemas['User'] & {
  disabled_at: string | null;
  deleted_at: string | null;
  organizations: { id: string; name: string; role: Role }[];
  keep_seller_keys?: boolean;
  seller_keys?: StoppedKeys;
  affected_keys?: StoppedKeys;
  seen_keys?: WorkingKeys & { detail: string };
};
type OneTimePassword = { username: string; password: string; expires_at?: string; links?: string[]; stays?: Schemas['StandingAccess'] };
type SettingsVersion = { version: number; applied_at: string | null; bytes: number; restores: number | null; address: string };
type Settings = SettingsVersion & { text: string; in_force?: string; problem?: string };
type EffectLine = { order: number; section?: string; subject?: string; was?: string; now?: string; remark?: string };
type Effect = { kind: string; text: string; heading?: string; line?: EffectLine };
type SettingsPlan = {
  version: number;
  same: boolean;
  changes: { key: string; from: string | null; to: string | null; default?: boolean }[];
  notes: string[];
  standing?: string[];
  effects?: Effect[];
  effects_partial?: boolean;
  removed?: string[];
  needs_prune?: boolean;
};

interface OtherCalls {
  'GET /console/session': Session;
  'POST /console/session': Session;
  'DELETE /console/session': Session;
  'GET /v1/cluster': Cluster;
  'POST /v1/cluster/{action}': unknown;
  'GET /v1/figures': Figures;
  'POST /v1/why': Explanation;
  'GET /v1/requests': Requests;
  'POST /v1/limits/reset': unknown;
  'GET /v1/usage': Usage;
  'GET /v1/usage/periods': Schemas['Periods'];
  'GET /v1/usage/top': Top;
  'GET /v1/keys': Page<Key>;
  'POST /v1/keys': Schemas['NewAPIKey'];
  'GET /v1/keys/{id}': Key;
  'POST /v1/keys/{id}': Key;
  'POST /v1/keys/{id}/rotate': Schemas['RotatedKey'];
  'POST /v1/keys/{id}/limit': Key;
  'POST /v1/keys/{id}/{action}': Key;
  'GET /v1/organizations': Page<Organization>;
  'GET /v1/organizations/{id}': Organization;
  'GET /v1/organizations/{id}/members': Page<Schemas['Member']>;
  'POST /v1/organizations/{id}/members/{user_id}/remove': unknown;
  'POST /v1/organizations/{id}/plan': unknown;
  'POST /v1/organizations/{id}/seller': unknown;
  'POST /v1/organizations/{id}/disable': { stops: { detail: string } };
  'POST /v1/organizations/{id}/enable': unknown;
  'GET /v1/organizations/{id}/owners': Schemas['OwnerPage'];
  'GET /v1/organizations/{id}/owners/{owner}': Owner;
  'POST /v1/organizations/{id}/owners/{owner}': Owner;
  'GET /v1/balances': Page<Schemas['Balance']>;
  'POST /v1/balances': Schemas['Balance'];
  'GET /v1/balances/{id}': Schemas['Balance'];
  'POST /v1/balances/{id}': Schemas['Balance'];
  'GET /v1/balances/{id}/entries': Page<Schemas['BalanceEntry']>;
  'POST /v1/balances/{id}/grants': Schemas['Grant'] & { repeated: boolean };
  'POST /v1/balances/{id}/grants/{grant_id}/revoke': Schemas['Balance'];
  'GET /v1/users': Page<User>;
  'POST /v1/users': OneTimePassword;
  'GET /v1/users/{id}': User;
  'POST /v1/users/{id}/email': User;
  'POST /v1/users/{id}/password': OneTimePassword;
  'POST /v1/users/{id}/disable': User;
  'POST /v1/users/{id}/enable': User;
  'GET /v1/audit': Page<Schemas['AuditEvent']>;
  'GET /v1/settings': Settings;
  'PUT /v1/settings': SettingsPlan;
  'GET /v1/settings/versions': { data: SettingsVersion[] };
  'POST /v1/settings/check': SettingsPlan;
  'POST /v1/settings/rollback': SettingsPlan;
}
