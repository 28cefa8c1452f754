/**
 * Every column of the state, by table: what is granted when a row is not there, or is as it was yesterday, and what holds
 * it against the log. `state-tables.test.ts` reads the tables from the schema: one that is not in here fails it.
 */
export type HeldBy =
  /** A replayer of this folder, which puts back what the log has. */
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
  /** The same at their own place, with their own mark of how far they have looked. */
  | 'guards'
  | 'budgets'
  | 'approvals'
  | 'policy';

type Column =
  | { readonly heldBy: HeldBy }
  /** Why an older row, or none, grants nothing. */
  | { readonly harmless: string };

const held = (by: HeldBy): Column => ({ heldBy: by });
const harmless = (why: string): Column => ({ harmless: why });
const key = harmless('names the row');
const IN_CLUSTER = harmless(
  'is of a cluster: an older copy is held against the journal, and against the version that the log has seen',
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
    at: harmless('is for people'),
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
  token_finding: { token_serial: key, finding: held('tokens'), at: harmless('is for people') },
  token_known: { name: key, label: key, serial: held('known-tokens'), at: harmless('is for people') },
  key_version: {
    name: key,
    version: key,
    purpose: harmless('never changes; a key that the state does not know is used by nobody'),
    algorithms: harmless('never change'),
    spec: harmless('never changes'),
    created_at: harmless('is for people'),
    provenance: harmless('never changes'),
    made_with: harmless('is for a warning'),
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
    version: harmless('only says which version it is about'),
    step: harmless('is done where it is not done yet'),
    since: harmless('lets more time pass'),
    overlap_ms: harmless('becomes none alone, and then lets more time pass'),
    keep_ms: harmless('is of no use where no earlier version is active'),
    wait_ms: harmless('only has a version go into use sooner or later'),
    paused: held('rotations'),
    by: harmless('is for people'),
    reason: harmless('is for people'),
    algorithm: harmless('is one that verifiers know, as is that of the version before'),
    plan: held('rotations'),
    overrules: harmless('never changes'),
    token: harmless('never changes'),
  },
  rotation_plan: {
    id: key,
    selectors: harmless('never change'),
    started_at: harmless('never changes'),
    deadline: harmless('is for a warning'),
    algorithm: harmless('never changes'),
    at_most: harmless('never changes'),
    paused: held('rotations'),
    by: harmless('is for people'),
    reason: harmless('is for people'),
  },
  rotation_plan_key: { plan: key, key, version: harmless('never changes'), place: harmless('never changes') },
  key_set_age: {
    path: key,
    max_age_ms: harmless('only has a version go into use sooner or later'),
    cached_until: harmless('only has a version go into use sooner or later'),
  },
  key_destruction: {
    key,
    version: key,
    due_at: held('destructions'),
    abandoned: held('destructions'),
    done: harmless('has a token looked at again'),
    by: harmless('is for people'),
    reason: harmless('is for people'),
  },
  key_consumer: {
    key,
    workload: key,
    version: key,
    used_at: harmless('is for people'),
    stated: harmless('is a claim that warns operators, and is made again with every look'),
    looked_at: harmless('only has a version go into use sooner or later'),
  },
  token_object: {
    name: key,
    version: key,
    token_serial: key,
    cka_id: harmless('is proven by use before the key is used there'),
    public_key: harmless('is proven by use before the key is used there'),
    proof: harmless('is what a key is proven against: another one fails'),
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
    change: harmless('orders the rows: what is put back gets a new number'),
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
    certificate: harmless('is there until the journal has it; one that is lost is revoked by its file'),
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
    counter: harmless('is written with a row of `restore`, without which the broker does not start'),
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
    run_ms: harmless('an older one makes what was spent look younger'),
    sightings: harmless('without them all that was spent looks new'),
  },
  restore: {
    origin: harmless('a log that a restore began is refused with a state that lacks its row'),
    predecessor: harmless('never changes'),
    at: harmless('never changes'),
    number_floor: harmless('never changes'),
    sums: harmless('never change'),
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
    reservations: harmless('counts the uses under way: of an older state there are none'),
  },
  guard_value: {
    history: key,
    hash: held('guards'),
    content: held('guards'),
    reservations: harmless('counts the uses under way: of an older state there are none'),
  },
  approval: {
    id: key,
    request_key: harmless('finds the approval of a request: without it another is asked for'),
    act: held('approvals'),
    catalog_entry: harmless('has to be that of the key as it is: another one voids the approval'),
    quorum: harmless('has to be that of the policy in force: another one voids the approval'),
    state: held('approvals'),
    why: harmless('is for people'),
    reason: harmless('is for people'),
    closed_by: harmless('is for people'),
    opened_at: harmless('bounds how often is asked'),
    not_after: harmless('is in the act that was signed'),
    closed_at: harmless('bounds how often is asked'),
    used: held('approvals'),
    taken: held('approvals'),
    returned: held('approvals'),
    change: harmless('orders what is shown'),
    opened_leaf: held('approvals'),
  },
  approval_attachment: {
    approval: key,
    content: harmless('is shown to approvers, whose signature is over its digest'),
  },
  approval_vote: {
    approval: key,
    number: key,
    approver: held('approvals'),
    key: held('approvals'),
    signature: held('approvals'),
    leaf: held('approvals'),
    origin: held('approvals'),
    lost: harmless('somebody is not told, or told again'),
  },
  approval_notice: {
    approval: key,
    kind: key,
    at: harmless('somebody is not told, or told again'),
  },
  policy_known: { role: key, hash: held('policy'), governed: held('policy') },
  policy_activated: { number: key, body: harmless('is what the journal of the cluster has made it') },
  policy_text: {
    hash: key,
    packed: harmless('has to be what its hash says'),
    proposed: harmless('bounds how long it is kept'),
  },
  policy_followed: { one: key, number: harmless('an older one has more activations checked again') },
  request: {
    subject: key,
    id: key,
    digest: harmless(
      'a request that nobody remembers is another one: it takes limits, guards and approvals anew',
    ),
    at: harmless('bounds how long it is kept'),
    body: harmless('says what was taken, which is held against the log in its own tables'),
    result: harmless('is a result that was released'),
  },
  request_secret: {
    one: key,
    secret: harmless('finds requests that were made before: without it none is found'),
  },
  signed_tree: {
    origin: key,
    tree_size: harmless('is what the log is held against: the log cannot say it of itself'),
    root_hash: harmless('is what the log is held against: the log cannot say it of itself'),
  },
  written_by: { one: key, version: harmless('is for people') },
  log_progress: {
    what: key,
    entries: harmless('an older mark has more of the log read again'),
    root_hash: harmless('another root has the whole log read again'),
  },
};
