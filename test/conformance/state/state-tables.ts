/**
 * Classifies every column of the state database by what happens if its row is stale or missing. Either the broker checks
 * the column against the audit log, or a stale value grants no access. `state-tables.test.ts` fails if a column is not listed.
 */
export type HeldBy =
  /** Replayers in broker/server/recovery, which restore the column from the audit log. */
  | 'freezes'
  | 'bearers'
  | 'tokens'
  | 'logins'
  | 'pins'
  | 'known-tokens'
  | 'replicas'
  | 'key-settings'
  | 'min-decrypt'
  | 'rotations'
  | 'destructions'
  | 'encryptions'
  | 'certificates'
  /** Modules that recover their own columns and track their own position in the audit log. */
  | 'guards'
  | 'budgets'
  | 'approvals'
  | 'policy';

type Column =
  | { readonly heldBy: HeldBy }
  /** Why a stale or missing row grants no access. */
  | { readonly harmless: string };

const held = (by: HeldBy): Column => ({ heldBy: by });
const harmless = (why: string): Column => ({ harmless: why });
const key = harmless('identifies the row');
const IN_CLUSTER = harmless(
  'cluster state: a stale replica is checked against the journal and against the version in the audit log',
);
const ofJournal = (...columns: readonly string[]) =>
  Object.fromEntries(columns.map((column) => [column, IN_CLUSTER]));

export const STATE_TABLES: Readonly<Record<string, Readonly<Record<string, Column>>>> = {
  freeze: {
    kind: key,
    subject: key,
    reason: held('freezes'),
    by: held('freezes'),
    since: held('freezes'),
  },
  bearer: {
    digest: key,
    number: key,
    holder: held('bearers'),
    pod: held('bearers'),
    at: held('bearers'),
    expires: held('bearers'),
  },
  login_attempt: {
    token_serial: key,
    pin_reference: key,
    outcome: held('logins'),
    number: held('logins'),
    at: harmless('informational'),
  },
  token_device: { name: key, serial: key, firmware: held('known-tokens'), mode: held('known-tokens') },
  token_pin: {
    serial: key,
    number: held('pins'),
    held: held('pins'),
    step: held('pins'),
    old: held('pins'),
    next: held('pins'),
    written: held('pins'),
  },
  token_drain: { name: key, at: held('tokens') },
  token_finding: { token_serial: key, finding: held('tokens'), at: harmless('informational') },
  token_known: { name: key, label: key, serial: held('known-tokens'), at: harmless('informational') },
  key_version: {
    name: key,
    version: key,
    purpose: harmless('immutable; a key that is missing from the state cannot be used'),
    algorithms: harmless('immutable'),
    spec: harmless('immutable'),
    created_at: harmless('informational'),
    provenance: harmless('immutable'),
    made_with: harmless('only triggers a warning'),
    state: held('key-settings'),
    state_since: held('key-settings'),
    compromised_at: held('key-settings'),
    verify: held('key-settings'),
    decrypt_only: held('key-settings'),
    raw_signing: held('key-settings'),
  },
  key_min_decrypt: { key, version: held('min-decrypt') },
  key_lost: { name: key, version: held('key-settings') },
  rotation: {
    key: held('rotations'),
    version: harmless('only identifies the version'),
    step: harmless('steps are idempotent, so repeating one is safe'),
    since: harmless('a stale value lengthens the wait'),
    overlap_ms: harmless('only ever changes to zero, so a stale value lengthens the wait'),
    keep_ms: harmless('has no effect unless an earlier version is active'),
    wait_ms: harmless('only affects when a version is activated'),
    paused: held('rotations'),
    by: harmless('informational'),
    reason: harmless('informational'),
    algorithm: harmless('verifiers support both this algorithm and that of the previous version'),
    plan: held('rotations'),
    overrules: harmless('immutable'),
    token: harmless('immutable'),
  },
  rotation_plan: {
    id: key,
    selectors: harmless('immutable'),
    started_at: harmless('immutable'),
    deadline: harmless('only triggers a warning'),
    algorithm: harmless('immutable'),
    at_most: harmless('immutable'),
    paused: held('rotations'),
    by: harmless('informational'),
    reason: harmless('informational'),
  },
  rotation_plan_key: { plan: key, key, version: harmless('immutable'), place: harmless('immutable') },
  key_set_age: {
    path: key,
    max_age_ms: harmless('only affects when a version is activated'),
    cached_until: harmless('only affects when a version is activated'),
  },
  key_destruction: {
    key,
    version: key,
    due_at: held('destructions'),
    abandoned: held('destructions'),
    done: harmless('a stale value causes the token to be checked again'),
    by: harmless('informational'),
    reason: harmless('informational'),
  },
  key_accepted_read: {
    key,
    version: key,
    origin: key,
    scheduled_at: held('destructions'),
    leaf: held('destructions'),
  },
  rotation_change: {
    key,
    changes: harmless('lasts only as long as its rotation, and was authorised with it'),
  },
  renewal_dismissal: {
    workload: key,
    first_key: key,
    renewed_at: harmless('only decides whether an alarm is shown'),
    replaced_by: harmless('only decides whether an alarm is shown'),
  },
  key_held: { key },
  key_consumer: {
    key,
    workload: key,
    version: key,
    used_at: harmless('informational'),
    stated: harmless('a client claim that only warns operators; every fetch renews it'),
    looked_at: harmless('only affects when a version is activated'),
  },
  token_object: {
    name: key,
    version: key,
    token_serial: key,
    cka_id: harmless('verified by a self-test before the key is used on that token'),
    public_key: harmless('verified by a self-test before the key is used on that token'),
    proof: harmless('the reference value for the self-test: a wrong value fails it'),
    restored: held('replicas'),
    taken_off_at: held('replicas'),
  },
  encryption_count: {
    name: key,
    version: key,
    reserved: held('encryptions'),
    used: held('encryptions'),
  },
  certificate: {
    change: harmless('orders the rows: a restored row gets a new number'),
    serial: key,
    authority_key_id: key,
    issuer_name: held('certificates'),
    profile: held('certificates'),
    name: held('certificates'),
    not_before: held('certificates'),
    not_after: held('certificates'),
    key: held('certificates'),
    version: held('certificates'),
    workload: held('certificates'),
    credential: held('certificates'),
    issued_at: held('certificates'),
    revoked_at: held('certificates'),
    reason_code: held('certificates'),
  },
  certificate_unsent: {
    place: key,
    certificate: harmless(
      'kept until replicated to the journal; a lost certificate can be revoked from its file',
    ),
  },
  crl: {
    path: key,
    key: held('certificates'),
    version: held('certificates'),
    authority_key_id: held('certificates'),
    number: held('certificates'),
    signed_at: held('certificates'),
    next_update: held('certificates'),
    covers: held('certificates'),
    revoked: held('certificates'),
    der: held('certificates'),
  },
  limit_budget: { counter: key, subject: key, used: held('budgets') },
  limit_spent: {
    counter: harmless(
      'written with a `restore` row, without which the broker does not start, or for a period that is over',
    ),
  },
  cluster_copy: ofJournal('one', 'cluster', 'epoch', 'in_doubt', 'beat', 'fresh_at'),
  cluster_record: ofJournal('version', 'root', 'origin', 'body', 'signature'),
  cluster_origin: ofJournal('origin', 'number'),
  cluster_unsent: ofJournal('place', 'call'),
  login_turn: ofJournal(
    'serial',
    'number',
    'origin',
    'pin',
    'open',
    'unknown',
    'refused_at',
    'refused_pin',
    'unblocks',
  ),
  token_out: ofJournal('serial'),
  pin_plan: ofJournal('serial', 'number', 'step', 'changer', 'row_number', 'held', 'changes'),
  token_followed: ofJournal('serial', 'unblocks', 'changes', 'drained', 'after_hold'),
  window_use: ofJournal('number', 'counter', 'subject', 'per_ms', 'amount', 'holder', 'claim', 'began'),
  window_seen: {
    one: key,
    run_ms: harmless('a stale value makes past usage look more recent'),
    sightings: harmless('if missing, all past usage counts as new'),
  },
  restore: {
    origin: harmless('the broker rejects an audit log started by a restore if this row is missing'),
    predecessor: harmless('immutable'),
    at: harmless('immutable'),
    number_floor: harmless('immutable'),
    sums: harmless('immutable'),
  },
  guard_history: {
    id: key,
    guard: key,
    key,
    kind: held('guards'),
    count: held('guards'),
  },
  guard_number: {
    history: key,
    value: held('guards'),
    content: held('guards'),
    reservations: harmless('counts uses in flight, and a stale state has none'),
  },
  guard_value: {
    history: key,
    hash: held('guards'),
    content: held('guards'),
    reservations: harmless('counts uses in flight, and a stale state has none'),
  },
  approval: {
    id: key,
    request_key: harmless('looks up the approval for a request: if missing, a new approval is required'),
    act: held('approvals'),
    catalog_entry: harmless('must match the current key: a mismatch voids the approval'),
    quorum: harmless('must match the active policy: a mismatch voids the approval'),
    state: held('approvals'),
    why: harmless('informational'),
    reason: harmless('informational'),
    closed_by: harmless('informational'),
    opened_at: harmless('only rate-limits approval requests'),
    not_after: harmless('is part of the signed approval request'),
    closed_at: harmless('only rate-limits approval requests'),
    used: held('approvals'),
    taken: held('approvals'),
    returned: held('approvals'),
    change: harmless('only sets the display order'),
    opened_leaf: held('approvals'),
  },
  approval_attachment: {
    approval: key,
    content: harmless('shown to approvers, who sign its digest'),
  },
  approval_vote: {
    approval: key,
    number: key,
    approver: held('approvals'),
    key: held('approvals'),
    signature: held('approvals'),
    leaf: held('approvals'),
    origin: held('approvals'),
    lost: harmless('at worst a notification is lost or repeated'),
  },
  approval_notice: {
    approval: key,
    kind: key,
    at: harmless('at worst a notification is lost or repeated'),
  },
  policy_known: { role: key, hash: held('policy'), governed: held('policy') },
  policy_activated: { number: key, body: harmless('derived from the cluster journal') },
  policy_text: {
    hash: key,
    packed: harmless('must match its hash'),
    proposed: harmless('only limits retention'),
  },
  policy_followed: { one: key, number: harmless('a stale value causes more activations to be rechecked') },
  request: {
    subject: key,
    id: key,
    digest: harmless(
      'a forgotten request counts as new, and is charged again against limits, guards and approvals',
    ),
    at: harmless('only limits retention'),
    body: harmless('records reservations, whose own tables are checked against the audit log'),
    result: harmless('a result that the caller was already allowed to receive'),
  },
  request_secret: {
    one: key,
    secret: harmless('recognises retries of requests with keyed digests: if missing, they are refused'),
  },
  signed_tree: {
    origin: key,
    tree_size: harmless('the reference for checking the audit log, so it cannot be recovered from that log'),
    root_hash: harmless('the reference for checking the audit log, so it cannot be recovered from that log'),
  },
  written_by: { one: key, version: harmless('informational') },
  log_progress: {
    what: key,
    entries: harmless('a stale position causes more of the audit log to be replayed'),
    root_hash: harmless('a mismatch causes the whole audit log to be replayed'),
  },
};
