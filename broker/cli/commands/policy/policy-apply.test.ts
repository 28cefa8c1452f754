import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { afterAll, beforeEach, describe, expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { SMALLEST_CONFIG } from '../../../../test/fakes/instance/smallest-config.ts';
import { refusal } from '../../../../test/fakes/network/fake-broker.ts';
import { policyHash } from '../../../server/policy/history.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());
const ACTIVE = Buffer.from('version: 1\n');
const NEXT = 'version: 1 # next\n';
const run = (line: string) => cli.run(line.trim().split(' '));
const apply = (flags = '') => run(`policy apply next.yaml --reason r ${flags}`);
let proposed: unknown;

function serve(files: object, possibleGain = '', content = ACTIVE): void {
  cli.answers('GetPolicy', { policyHash: policyHash(content), content, files });
  cli.broker.answers.set('ProposePolicy', (request) => {
    proposed = { ...request };
    return { policyHash: 'sha256:next', approved: true, possibleGain };
  });
  cli.answers('ActivatePolicy', {});
}

beforeEach(() => {
  cli.forgetWhatWas();
  proposed = undefined;
  for (const file of ['.next.yaml.base', '.lastmile/lastmile.yaml']) rmSync(cli.path(file), { force: true });
  writeFileSync(cli.path('next.yaml'), NEXT);
});

it.each([
  ['stages a gain', ['b2'], 'a rule', '', { stages: { steps: [1], holdSeconds: 600 } }, true],
  ['activates a restriction without stages', ['b2'], '', '', {}, true],
  ['does not stage in a cluster of one', [], 'a rule', '', { atOnce: true }, true],
  ['obeys --at-once', ['b2'], 'a rule', '--at-once', { atOnce: true }, true],
  [
    'asks only for a staged rollout with --stage',
    ['b2'],
    'a rule',
    '--stage 2,all',
    { stages: { steps: [2], minRequests: 100 } },
    false,
  ],
])('in a cluster, it %s', async (_, otherOrigins, gain, flags, rollout, isImmediate) => {
  serve({ isCluster: true }, gain);
  cli.answers('Query', { otherOrigins });
  expect(await apply(flags)).toMatchObject({ code: 0 });
  expect(proposed).toMatchObject({ base: policyHash(ACTIVE) });
  expect(proposed.atOnce === true).toBe(isImmediate);
  expect(cli.seen).toMatchObject(rollout);
  expect(Object.keys(cli.seen).sort()).toEqual(['policyHash', 'reason', ...Object.keys(rollout)].sort());
});

it('succeeds if the file watcher activates the same policy first', async () => {
  serve({});
  cli.broker.answers.set('ProposePolicy', () => {
    serve({}, '', Buffer.from(NEXT));
    throw refusal('REQUEST_INVALID', 'no');
  });
  expect(await apply()).toMatchObject({ code: 0, out: expect.stringContaining('already active') });
});

it('does not take the policy that a canary tries for the active one', async () => {
  serve({ isCluster: true }, '', Buffer.from(NEXT));
  cli.answers('GetPolicyStage', { stage: { policyHash: 'sha256:next', state: 'holding' } });
  expect(await apply()).toMatchObject({ code: 1, err: expect.stringContaining('in progress') });
});

it.each([
  ["away from the broker's host", ACTIVE, 'as root on the host'],
  [
    'under `governance`',
    Buffer.from('version: 1\ngovernance: { approvals: 1, of: a, within: 1h }\n'),
    'votes of `governance`',
  ],
])('--override proposes nothing %s', async (_, active, message) => {
  serve({ stateDirectory: cli.path('absent') }, '', active);
  expect(await apply('--override')).toMatchObject({ code: 1, err: expect.stringContaining(message) });
  expect(proposed).toBeUndefined();
});

it('updates a policy file that the broker cannot write, unless it has other edits', async () => {
  const file = cli.path('.lastmile/policy.yaml');
  const tokens = 'tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]\n';
  writeFileSync(cli.path('.lastmile/lastmile.yaml'), SMALLEST_CONFIG + tokens);
  writeFileSync(file, ACTIVE);
  cli.answersPolicy(ACTIVE);
  expect(await apply()).toMatchObject({ code: 0, err: '' });
  expect(readFileSync(file, 'utf8')).toBe(NEXT);

  rmSync(cli.path('.next.yaml.base'));
  writeFileSync(file, 'version: 1 # by hand\n');
  expect(await apply()).toMatchObject({ code: 0, err: expect.stringContaining('it has other edits') });
  expect(readFileSync(file, 'utf8')).toContain('by hand');
});

it("`tenants apply` refuses a file that would undo a later change of the tenant's file", async () => {
  cli.answers('GetTenantPolicy', { content: Buffer.from('groups: { a: [ann, bob] }\n') });
  await run('tenants show --out next.yaml');
  cli.answers('GetTenantPolicy', { content: Buffer.from('groups: { a: [ann] }\n') });
  cli.answers('SetTenantPolicy', {});
  expect((await run('tenants apply next.yaml --reason r')).err).toContain('next.yaml is outdated');
  writeFileSync(cli.path('next.yaml'), 'groups: { a: [ann], b: [ann] }\n');
  expect(await run('tenants apply next.yaml --reason r')).toMatchObject({ code: 0 });
  expect(cli.seen).toMatchObject({ base: policyHash(Buffer.from('groups: { a: [ann] }\n')) });
});

it.each([
  ['approved', 0, 2],
  ['rejected', 1, 1],
])('`tenants apply --wait-for-approval` ends once the request is %s', async (state, code, calls) => {
  let sent = 0;
  cli.broker.answers.set('SetTenantPolicy', () => {
    if (++sent > 1) return {};
    throw refusal('APPROVAL_REQUIRED', 'no', 'refused', { approval: 'a-1' });
  });
  cli.answers('Get', { approval: { state } });
  expect(await run('tenants apply next.yaml --reason r --wait-for-approval 5s')).toMatchObject({ code });
  expect(sent).toBe(calls);
});

describe('a file without a recorded base', () => {
  const OTHER = 'spiffe://example.org/human/other';
  const CALLER = 'spiffe://example.org/human/operator';
  const rule = (name: string) => `  - { id: ${name}, workloads: [spiffe://example.org/${name}] }\n`;
  const policy = (...names: string[]) => Buffer.from(`version: 1\nrules:\n${names.map(rule).join('')}`);
  const VERSIONS = [policy('a', 'gone'), policy('a'), policy('a', 'b')];

  function applyAfterChanges(by: string, content: Buffer, { flags = '', isProposed = false } = {}) {
    const [first, second, active] = VERSIONS.map(policyHash);
    serve({});
    cli.broker.answers.set('GetPolicy', (request) => {
      const hash = request.policyHash || active;
      const stored = VERSIONS.find((text) => policyHash(text) === hash);
      if (stored) return { policyHash: hash, content: stored, files: { stateDirectory: cli.path('.') } };
      if (isProposed) return { base: active };
      throw refusal('REQUEST_INVALID', 'no');
    });
    cli.answers('ListPolicies', { activations: [second, first, ''].map((before) => ({ before, by })) });
    writeFileSync(cli.path('next.yaml'), content);
    return apply(flags);
  }

  it('is refused if it predates a removal by somebody else', async () => {
    const { code, err } = await applyAfterChanges(OTHER, policy('a', 'gone', 'c'));
    expect([code, proposed]).toEqual([1, undefined]);
    expect(err).toContain(`bring back spiffe://example.org/gone, which ${OTHER} removed`);
  });

  it.each([
    ['reverts a change that removed nobody', OTHER, policy('a', 'c'), {}],
    ['has the later changes', OTHER, policy('a', 'b', 'gone'), {}],
    ["reverts the caller's own changes", CALLER, policy('a', 'gone', 'c'), {}],
    ['was proposed since', OTHER, policy('a', 'gone', 'c'), { isProposed: true }],
    ['overrides', OTHER, policy('a', 'gone', 'c'), { flags: '--override' }],
  ])('is applied if it %s', async (_, by, content, how) => {
    expect(await applyAfterChanges(by, content, how)).toMatchObject({ code: 0 });
  });

  it('is not one that `policy show --hash` wrote', async () => {
    await applyAfterChanges(OTHER, policy('a', 'gone'));
    await run(`policy show --hash ${policyHash(policy('a', 'gone'))} --out next.yaml`);
    expect(await apply()).toMatchObject({ code: 0 });
  });
});
