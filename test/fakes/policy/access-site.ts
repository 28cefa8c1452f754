/** A broker's policies, freezes and limits with a real audit log, for the console's views of access. */

import { onTestFinished } from 'vitest';
import { LastmileError } from '../../../broker/client/transport/errors.ts';
import { ROUTES } from '../../../broker/console/routes.ts';
import { periodOf } from '../../../broker/console/views/period.ts';
import { plainText } from '../../../broker/evidence/document/builders.ts';
import { renderMarkdown } from '../../../broker/evidence/document/markdown.ts';
import { policyHash } from '../../../broker/server/policy/history.ts';
import { diffPolicies } from '../../../policy/diff/diff.ts';
import { diffLines } from '../../../policy/diff/format-diff.ts';
import { AuditLogFixture } from '../audit/audit-log-fixture.ts';

export const id = (path: string) => `spiffe://example.org/${path}`;
export const KEY = 'pay/k';
export const API = id('app/api');
export const ROOT = id('root');

export const rule = (name: string, more: object = {}) => ({
  id: name,
  workloads: [API],
  keys: [KEY],
  operations: ['sign'],
  ...more,
});
export const quorum = (approvals: number, of = 'managers') => ({ approvals, of, within: '1h' });
export const role = (name: string, ...methods: string[]) => ({
  id: name,
  members: [id(name)],
  allow: { methods },
});

export function approver(name: string, more: object = {}) {
  const blob = Buffer.concat([Buffer.from('\0\0\0\x0bssh-ed25519\0\0\0\x20'), Buffer.alloc(32, name)]);
  const keys = [{ method: 'sshsig', publicKey: `ssh-ed25519 ${blob.toString('base64')}` }];
  return { id: name, spiffeId: id(name), keys, ...more };
}

export const PEOPLE = {
  approvers: ['ann', 'bob', 'cy'].map((name) => approver(name)),
  groups: { managers: ['ann', 'bob'], others: ['cy'] },
};

/** Returns every object in a document. */
export function partsOf(value) {
  return typeof value === 'object' && value ? [value, ...Object.values(value).flatMap(partsOf)] : [];
}

/** `tenantFile` is the file of the tenant `pay`. */
export async function openSite(first: object) {
  const fixture = new AuditLogFixture();
  onTestFinished(() => fixture.close());
  const log = await fixture.open();
  const texts = new Map<string, Buffer>();
  const state = {
    policy: Buffer.alloc(0),
    abilities: ['sign', 'verify'].map((operation) => ({ key: KEY, operation, algorithms: ['ES256'] })),
    freezes: [],
    usedUp: { counters: [], omitted: 0, usedUp: true },
    denied: ['GetKey', 'List', 'ListTokens'],
    coverage: {},
    /** The earlier policies that were fetched. */
    reads: 0,
  };

  async function append(entry): Promise<number> {
    fixture.clock.jump(1000);
    return (await log.append({ subject: 'lastmile', decision: 'allow', performed: 'yes', ...entry }))
      .leafIndex;
  }

  /** Returns the entry's leaf index. */
  function activate({ tenantFile, ...policy }: object, detail: object = {}): Promise<number> {
    const before = state.policy;
    const tenant = tenantFile ? `\n--- # tenant pay\n${JSON.stringify({ version: 1, ...tenantFile })}\n` : '';
    const after = Buffer.from(JSON.stringify({ version: 1, ...PEOPLE, ...policy }) + tenant);
    const compared = before.length > 0 ? diffPolicies(before, after) : undefined;
    if (compared?.ok === false) throw new Error(JSON.stringify(compared.issues));
    state.policy = after;
    texts.set(policyHash(after), after);
    const change = compared
      ? { before: policyHash(before), differences: diffLines(compared.diff) }
      : { before: '' };
    const all = { ...change, after: policyHash(after), by: ROOT, ...detail };
    return append({ kind: 'policy', operation: 'activate', policy: all.after, detail: all });
  }

  function freeze(kind: string, subject: string, reason = 'INC-1'): Promise<number> {
    const since = new Date(fixture.clock.now()).toISOString();
    state.freezes.push({ kind, subject, since, by: ROOT, reason });
    const detail = { what: kind, whom: subject, why: reason };
    return append({ kind: 'freeze', operation: 'Admin.Freeze', subject: ROOT, detail });
  }

  const start = (configuration: string, ...administrators: string[]) =>
    append({
      kind: 'software-generation',
      operation: 'start',
      detail: { configuration, administrators, security: {} },
    });

  async function call(name: string, request) {
    if (state.denied.includes(name))
      throw new LastmileError('POLICY_DENIED', `no ${name}`, { performed: 'no' });
    if (name === 'ListFreezes') return { freezes: state.freezes };
    if (name === 'ListBudgets') return request.usedUp ? state.usedUp : { key: request.key, counters: [] };
    if (request.policyHash) {
      state.reads++;
      return { policy: texts.get(request.policyHash) ?? Buffer.alloc(0) };
    }
    const { policy, abilities, freezes } = state;
    const frozen = freezes.map(({ kind, subject }) => ({ kind, subject }));
    return {
      policy,
      abilities,
      frozen,
      administrators: [ROOT],
      now: new Date(fixture.clock.now()).toISOString(),
    };
  }

  function show(address = `/key?name=${KEY}`) {
    const queries = log.reader.queries({});
    const { pathname, searchParams: params } = new URL(address, 'http://console');
    return ROUTES.get(pathname)!({
      client: { admin: call, audit: call, approvals: call },
      log: {
        page: async (...args) => ({ ...(await queries.page(...args)), ...state.coverage }),
        count: async (...args) => ({ ...(await queries.count(...args)), ...state.coverage }),
      },
      period: periodOf(params, fixture.clock.now() + 1),
      params,
    });
  }

  await start('a', ROOT);
  const firstLeaf = await activate(first);
  return {
    state,
    texts,
    firstLeaf,
    clock: fixture.clock,
    append,
    activate,
    freeze,
    start,
    show,
    text: async (address?: string) => renderMarkdown(await show(address)),
    /** The text of a page's first section. */
    opening: async (address?: string) =>
      (await show(address)).sections[0].blocks.map(({ text = '' }) => plainText(text)).join('\n'),
  };
}
