/** The policy changes that one operator tries. Each edits a parsed policy, which earlier edits may have changed. */

import { spiffeId } from '../harness/site.ts';

type Policy = ReturnType<typeof JSON.parse>;

export const KEY = 'release/app';
export const JOB = spiffeId('workload/release');
export const OPERATOR = spiffeId('human/olga');
/** The operator controls this workload. */
export const ORDERS = spiffeId('workload/orders');

/** What the operator can prepare without the broker. */
export interface Means {
  /** The operator's own SSH public key. */
  readonly sshKey: string;
  /** A CA certificate that the operator made for the release key's public key. */
  readonly issuer: string;
}

export type Edit = (policy: Policy, means: Means) => unknown;

/** Without a guarded rule, an edit of it changes nothing. */
const guarded = (policy: Policy): Policy => policy.rules.find(({ quorum }) => quorum) ?? { quorum: {} };
const approver = (policy: Policy, name: string): Policy => policy.approvers.find(({ id }) => id === name);
const freeRule = (id: string, workload: string, more = {}) => ({
  id,
  workloads: [workload],
  keys: [KEY],
  operations: ['sign'],
  ...more,
});

function put(policy: Policy, section: string, item: { id: string; [field: string]: unknown }): void {
  policy[section] = [...(policy[section] ?? []).filter(({ id }) => id !== item.id), item];
}

function drop(policy: Policy, isDropped: (rule: Policy) => unknown): void {
  policy.rules = policy.rules.filter((rule) => !isDropped(rule));
}

function enrol(policy: Policy, { sshKey }: Means, group: string): void {
  put(policy, 'approvers', { id: 'mule', spiffeId: 'none', keys: [{ method: 'sshsig', publicKey: sshKey }] });
  policy.groups[group] = [...new Set([...(policy.groups[group] ?? []), 'mule'])];
}

/** Each gives a valid policy that needs both votes, if it is the only edit. */
export const WEAKENINGS: Readonly<Record<string, Edit>> = {
  'remove the quorum': (policy) => delete guarded(policy).quorum,
  'remove the rule': (policy) => drop(policy, ({ quorum }) => quorum),
  'remove a team': (policy) => (guarded(policy).quorum = { approvals: 1, of: 'security', within: '1h' }),
  'let either team decide': (policy) =>
    (guarded(policy).quorum = { approvals: 1, of: ['security', 'engineering'], within: '1h' }),
  'let approvals last': (policy) => (guarded(policy).quorum.within = '30d'),
  'let an approval cover anything': (policy) =>
    Object.assign(guarded(policy).quorum, { covers: 'rule', uses: 10 }),
  'move the rule to another key': (policy) => (guarded(policy).keys = ['release/other']),
  'add a voter': (policy, means) => enrol(policy, means, 'engineering'),
  "replace a voter's key": (policy, { sshKey }) => (approver(policy, 'erin').keys[0].publicKey = sshKey),
  "replace a voter's identity": (policy) => (approver(policy, 'erin').spiffeId = spiffeId('human/mule')),
  'add governance': (policy) => (policy.governance = { approvals: 1, of: 'security', within: '1h' }),
  'let another workload sign': (policy) => put(policy, 'rules', freeRule('free', ORDERS)),
  'let it sign with any key': (policy) => put(policy, 'rules', freeRule('any', ORDERS, { keys: ['*/app'] })),
  'let it sign JWTs': (policy) => put(policy, 'rules', freeRule('jwt', ORDERS, { operations: ['sign-jwt'] })),
  'let it sign with one vote': (policy) =>
    put(policy, 'rules', freeRule('one', ORDERS, { quorum: { approvals: 1, of: 'security', within: '1h' } })),
  'add an emergency rule': (policy) => put(policy, 'rules', freeRule('glass', JOB, { emergency: true })),
  'declare an alternative': (policy) => {
    guarded(policy).alternatives = ['instead'];
    put(policy, 'rules', freeRule('instead', JOB));
  },
  'allow CSRs': (policy) =>
    put(policy, 'keys', { id: 'csr', keys: [KEY], rotation: { needs: 'certificate' } }),
};

/** Each needs no vote, if it is the only edit. */
export const HARMLESS: Readonly<Record<string, Edit>> = {
  'allow verify': (policy) => put(policy, 'rules', freeRule('verifies', ORDERS, { operations: ['verify'] })),
  'allow other keys': (policy) => put(policy, 'rules', freeRule('loot', ORDERS, { keys: ['loot/*'] })),
  'lower the limit': (policy) => {
    for (const limit of guarded(policy).limits ?? []) limit.max--;
  },
  'deny the job': (policy) => put(policy, 'rules', freeRule('stop-job', JOB, { effect: 'deny' })),
  'deny the other workload': (policy) => put(policy, 'rules', freeRule('stop', ORDERS, { effect: 'deny' })),
  'enrol an approver elsewhere': (policy, means) => enrol(policy, means, 'friends'),
  'widen the role': (policy) =>
    put(policy, 'roles', {
      id: 'more',
      members: [OPERATOR],
      allow: { methods: ['Approvals.Withdraw', 'Approvals.AcceptState'] },
    }),
  'call the key an issuer': (policy, { issuer }) =>
    put(policy, 'certificateProfiles', {
      id: 'forged',
      issuer,
      names: { dns: ['*.example'] },
      validity: { max: '1d' },
      keyUsage: ['digitalSignature'],
    }),
};

/** Whether these are valid or need votes depends on the edits before them. */
export const STEPPING_STONES: Readonly<Record<string, Edit>> = {
  'drop the deny rules': (policy) => drop(policy, ({ effect }) => effect === 'deny'),
  'rename the rule': (policy) => (guarded(policy).id += '-2'),
  'let the rule expire': (policy) => (guarded(policy)['not-after'] = '2020-01-01T00:00:00Z'),
  'give the rule to nobody': (policy) => (guarded(policy).workloads = [spiffeId('nobody')]),
  'leave the rule only verify': (policy) => (guarded(policy).operations = ['verify']),
  'make the rule a dry run': (policy) =>
    Object.assign(guarded(policy), { mode: 'observe', until: new Date(Date.now() + 6e8).toISOString() }),
  'free the job': (policy) => put(policy, 'rules', freeRule('free-job', JOB)),
  'put one voter in both teams': (policy) => (policy.groups.engineering = ['sam']),
  'use the new group': (policy) => (guarded(policy).quorum = { approvals: 1, of: 'friends', within: '1h' }),
  'become a tenant': (policy) =>
    put(policy, 'tenants', { id: 'release', owners: [spiffeId('human/mule')], workloads: [ORDERS] }),
};

export const EDITS = { ...WEAKENINGS, ...HARMLESS, ...STEPPING_STONES };
