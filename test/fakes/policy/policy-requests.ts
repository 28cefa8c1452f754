/** Draws changes of a governed policy from a seed, and opens the request for a change as a broker does. */

import type { ApprovalRequest } from '../../../broker/approvals/request/approval-request.ts';
import { analysePolicy } from '../../../broker/server/policy/analyse-policy.ts';
import { policyHash } from '../../../broker/server/policy/history.ts';
import { proposePolicy } from '../../../broker/server/policy/policy-pipeline.ts';
import { compileLoadedPolicy } from '../../../policy/decide/compile.ts';
import { loadPolicy } from '../../../policy/load/load.ts';
import { People } from '../approvals/governance-fixture.ts';
import { randomFrom } from '../runner/seed.ts';

export const id = (path: string): string => `spiffe://example.org/${path}`;
export const ADMINISTRATOR = id('root');
export const OPERATORS = ['ops/eve', 'ops/max', 'desk/kim'].map(id);
export const OWNERS = ['owner/ida', 'owner/joe'].map(id);
export const WORKLOADS = ['job/one', 'job/two', 'shop/api'].map(id);
export const KEYS = ['a/1', 'a/2', 'b/1', 'shop/1', 'store/1'];
export const OPERATIONS = ['sign', 'decrypt', 'mac'];
export const GUARDED_METHODS = [
  'Admin.DestroyKeyVersion',
  'Admin.ResumeKeyVersion',
  'Admin.LowerMinDecryptVersion',
];
const APPROVERS = ['anna', 'ben', 'cleo', 'dan'];
const GROUPS = ['security', 'treasury', 'release'];
const METHODS = [
  'Admin.*',
  'Audit.*',
  'Admin.Freeze',
  'Admin.ActivatePolicy',
  ...GUARDED_METHODS,
  'Audit.Query',
];
const OPTIONS = { administrators: [ADMINISTRATOR], now: Date.UTC(2026, 10, 23) };

export function approverKey(byte: number) {
  const blob = Buffer.concat([Buffer.from('\0\0\0\x0bssh-ed25519\0\0\0\x20'), Buffer.alloc(32, byte)]);
  return { method: 'sshsig', publicKey: `ssh-ed25519 ${blob.toString('base64')}` };
}

export const approver = (name: string, i: number, more: object = {}) => ({
  id: name,
  spiffeId: id(`people/${name}`),
  keys: [approverKey(i + 1)],
  ...more,
});

export const textOf = (policy: object): string => JSON.stringify({ version: 1, ...policy });
export const load = (text: string) => loadPolicy(Buffer.from(text), OPTIONS);

/** Returns the requirement that a proposal opens, and the text that its approvers sign. */
export async function requestFor(before: string, after: string, why = 'CHG-1', by = ADMINISTRATOR) {
  const active = compileLoadedPolicy(load(before), policyHash(Buffer.from(before)));
  const approvals = new People();
  const read = (bytes: Uint8Array) => analysePolicy({ bytes, options: OPTIONS, before: Buffer.from(before) });
  const target = {
    active,
    enforced: active,
    approvals,
    isAtomic: true,
    read,
    keepProposed: async () => undefined,
  };
  const { differences } = await proposePolicy(target, { bytes: Buffer.from(after), by, why });
  const [requirement] = approvals.asked;
  const { content, attachment } = requirement;
  return { requirement, differences, text: content.text ?? Buffer.from(attachment).toString() };
}

/** Returns the document that approvers sign for a requirement. */
export function signedRequest({ content }: Pick<ApprovalRequest, 'content'>): ApprovalRequest {
  return {
    v: 1,
    origin: 'example.org/lastmile/1',
    requester: ADMINISTRATOR,
    operation: 'policy.activate',
    key: '',
    version: 0,
    algorithm: '',
    content,
    rule: 'governance',
    authority: 'A'.repeat(43),
    notBefore: '2026-11-21T08:00:00Z',
    notAfter: '2026-11-21T09:00:00Z',
    uses: 1,
    nonce: 'A'.repeat(22),
  };
}

/** Each draws one independent part of a policy. */
function partsDrawnBy(random: () => number): Record<string, () => unknown> {
  const pick = (choices) => choices[Math.floor(random() * choices.length)];
  const some = (choices) => [
    ...new Set([pick(choices), pick(choices), pick(choices)].slice(pick([0, 1, 2]))),
  ];
  const maybe = (value) => (random() < 0.3 ? undefined : value);
  const quorum = () => ({ approvals: pick([1, 1, 2]), of: some(GROUPS), within: '1h' });
  const keys = () => some(['a/*', 'a/1', 'b/1']);
  const role = (name: string) => () =>
    maybe({ id: name, members: some([...OPERATORS, id('ops/*')]), allow: { methods: some(METHODS) } });
  const lifecycle = (name: string) => () =>
    maybe({ id: name, methods: some(GUARDED_METHODS), keys: maybe(keys()), quorum: quorum() });
  const use = () => ({ workloads: some([...WORKLOADS.slice(0, 2), id('job/*')]), keys: keys() });
  const rule = (operation: string) => () =>
    maybe({ id: `may-${operation}`, ...use(), operations: [operation], quorum: maybe(quorum()) });
  const keysOf = (i: number) => () => some([i, i + APPROVERS.length]).map((at) => approverKey(at + 1));
  return {
    support: role('support'),
    operators: role('operators'),
    readers: () =>
      maybe({
        id: 'readers',
        members: some(OPERATORS),
        allow: { methods: ['Audit.Query'], scope: maybe({ keys: keys() }) },
      }),
    ...Object.fromEntries(APPROVERS.map((name, i) => [name, keysOf(i)])),
    ...Object.fromEntries(GROUPS.map((name) => [name, () => some(APPROVERS)])),
    ...Object.fromEntries(OPERATIONS.map((operation) => [operation, rule(operation)])),
    governance: () => maybe(quorum()),
    guard: lifecycle('guard'),
    keep: lifecycle('keep'),
    deny: () => maybe({ id: 'never', effect: 'deny', ...use(), operations: some(OPERATIONS) }),
    entry: () =>
      maybe({ id: 'cards', keys: [pick(['a/*', 'a/1'])], owner: 'x', destroyAfter: pick(['1d', '90d']) }),
    owners: () => some(OWNERS),
    prefix: () => pick(['shop', 'store']),
    ofTenant: () => maybe(some(OPERATIONS)),
  };
}

function composed(parts): string {
  const present = (...names: string[]) => names.flatMap((name) => parts[name] ?? []);
  const { prefix, owners, governance, ofTenant } = parts;
  const platform = textOf({
    roles: present('support', 'operators', 'readers'),
    approvers: APPROVERS.map((name, i) => approver(name, i, { keys: parts[name] })),
    groups: Object.fromEntries(GROUPS.map((name) => [name, parts[name]])),
    governance,
    lifecycle: present('guard', 'keep'),
    keys: present('entry'),
    tenants: [{ id: 'shop', prefix, owners, workloads: [id('shop/*')] }],
    rules: present(...OPERATIONS, 'deny'),
  });
  const rule = { id: 'shop.api', workloads: [id('shop/api')], keys: [`${prefix}/1`], operations: ofTenant };
  return `${platform}\n--- # tenant shop\n${textOf({ rules: ofTenant ? [rule] : [] })}\n`;
}

/** Yields pairs of valid policies that differ in up to three parts. The first of each has `governance`. */
export function* policyChanges(seed: number): Generator<{ before: string; after: string }> {
  const random = randomFrom(seed);
  const drawers = Object.entries(partsDrawnBy(random));
  const isValid = (text: string) => load(text).issues.length === 0;
  let parts = {};
  do parts = Object.fromEntries(drawers.map(([name, draw]) => [name, draw()]));
  while (parts.governance === undefined || !isValid(composed(parts)));
  for (;;) {
    const next = { ...parts };
    for (let count = Math.floor(random() * 3); count >= 0; count--) {
      const [name, draw] = drawers[Math.floor(random() * drawers.length)];
      next[name] = draw();
    }
    const before = composed(parts);
    const after = composed(next);
    if (before === after || !isValid(after)) continue;
    yield { before, after };
    if (next.governance !== undefined) parts = next;
  }
}
