import { generateKeyPairSync } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { makeLogSigner } from '../../../../test/fakes/audit/log-signer.ts';
import { jwsVoter } from '../../../../test/fakes/bundle-voters.ts';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { refusal } from '../../../../test/fakes/network/fake-broker.ts';
import { soundRule } from '../../../../test/fakes/policy/findings.ts';

let shell: CommandLine;
beforeAll(async () => {
  shell = await CommandLine.start();
});
afterAll(() => shell.stop());
beforeEach(() => shell.forgetWhatWas());

describe('policy', () => {
  const RIGHT = `version: 1
rules:
  - id: payments-signs
    workloads: ["spiffe://example.org/ns/payments/sa/*"]
    keys: ["payments/jwt"]
    operations: [sign]
`;

  it('diff judges a change at the present time, as a broker does', async () => {
    const rotation = { every: '90d', windows: [{ zone: 'UTC', dates: ['2026-03-01'] }] };
    writeFileSync(shell.path('old.yaml'), RIGHT);
    writeFileSync(
      shell.path('new.yaml'),
      `${RIGHT}keys: ${JSON.stringify([{ id: 'k', keys: ['k'], rotation }])}`,
    );
    const { err } = await shell.run(['policy', 'diff', 'old.yaml', 'new.yaml']);
    expect(err).toMatch(/a broker refuses this change: .*never opens again/);
  });

  it("trust writes a gate's file from a policy with a finding", async () => {
    const quorum = { approvals: 1, of: 'leads', within: '1h' };
    const policy = {
      version: 1,
      approvers: [{ id: 'anna', spiffeId: 'none', keys: [jwsVoter().key] }],
      groups: { leads: ['anna'] },
      rules: [soundRule('a'), { ...soundRule('a'), id: 'votes', quorum }],
    };
    writeFileSync(shell.path('gate.yaml'), JSON.stringify(policy));
    const { publicKey } = generateKeyPairSync('ed25519');
    writeFileSync(shell.path('a.pem'), publicKey.export({ format: 'pem', type: 'spki' }));
    const line = 'policy trust gate.yaml --key app/a --public-key a.pem --verifier-key';
    expect(await shell.run([...line.split(' '), makeLogSigner('a').verifierKey])).toMatchObject({
      code: 0,
      out: expect.stringContaining('id: votes'),
      err: expect.stringContaining('only if its active policy has it'),
    });
  });

  it('check reports a valid policy, or the position of each error', async () => {
    writeFileSync(shell.path('policy.yaml'), RIGHT);
    expect(await shell.run(['policy', 'check', 'policy.yaml'])).toMatchObject({
      code: 0,
      out: 'policy.yaml: valid: 1 allow rules, 0 deny rules, 0 roles\n',
    });
    writeFileSync(shell.path('policy.yaml'), RIGHT.replace('[sign]', '[sing]'));
    const wrong = await shell.run(['policy', 'check', 'policy.yaml']);
    expect([wrong.code, wrong.out]).toEqual([1, '']);
    expect(wrong.err).toMatch(/^policy\.yaml:6:18: .*sing/);
    expect(wrong.err).toContain('error: policy.yaml is invalid: 1 error\n');
  });

  it('check groups warnings by cause on a terminal, and lists each with --details or in a pipe', async () => {
    writeFileSync(shell.path('policy.yaml'), RIGHT);
    const at = (line, field, message) => ({
      file: 'policy.yaml',
      line,
      column: 5,
      path: `rules[${line}].${field}`,
      message,
    });
    const unknown = Array.from({ length: 50 }, (_, i) =>
      at(i + 1, 'workloads', `the rule \`r${i}\` matches no known workload`),
    );
    const bypass = at(70, 'quorum', 'the rule `a` bypasses the quorum of the rule `b`');
    shell.answers('CheckPolicy', {
      warnings: [...unknown, bypass],
      omittedWarnings: 3,
      allowRules: 53,
      roles: 1,
    });
    const argv = ['policy', 'check', '--online', 'policy.yaml'];
    expect(await shell.run(argv, { isTTY: true })).toMatchObject({
      code: 0,
      err: '',
      out: `Conclusion: policy.yaml is valid, with 54 warnings.
            It has 53 allow rules, no deny rules and 1 role.

Review these warnings before you activate it
  - Line 70: the rule \`a\` bypasses the quorum of the rule \`b\`
  - 50 like this, at lines 1, 2, 3, 4, 5 and 45 more: the rule \`r0\` matches no known workload

--details adds every finding, with its line and column.
not included: further warnings (3); correct these, and check again
`,
    });
    const piped = await shell.run(argv);
    expect(piped.err.match(/^warning: policy.yaml:\d+:5: /gm)).toHaveLength(51);
    expect(await shell.run([...argv, '--details'], { isTTY: true })).toEqual(piped);
  });

  it('check fits many errors on a screen, and offers `1h` for `per: hour`', async () => {
    const rule = (per, i) =>
      `  - { id: r${i}, workloads: ["spiffe://a/b"], keys: [k], operations: [sign], limits: [{ max: 1, per: ${per}, by: key }] }\n`;
    const periods = ['hour', 'hour', ...Array.from({ length: 60 }, (_, i) => `${i}w`)];
    writeFileSync(shell.path('policy.yaml'), RIGHT + periods.map(rule).join(''));
    const { code, out } = await shell.run(['policy', 'check', 'policy.yaml'], { isTTY: true });
    expect(code).toBe(1);
    expect(out).toContain('2 like this, at lines 7, 8: `hour` is not a valid period for a limit: write `1h`');
    expect(out).toContain('not included: any further errors');
    expect(out).toMatch(/^(.{0,100}\n){1,38}$/);
  });

  it('explain evaluates a policy file without a broker', async () => {
    writeFileSync(shell.path('policy.yaml'), RIGHT);
    const argv = [
      'policy',
      'explain',
      '--policy',
      'policy.yaml',
      '--operation',
      'sign',
      '--key',
      'payments/jwt',
      '--algorithm',
      'ES256',
      '--workload',
    ];
    const allowed = await shell.run([...argv, 'spiffe://example.org/ns/payments/sa/api']);
    expect(allowed.out).toMatch(/^allow, by the rule payments-signs\n/);
    const denied = await shell.run([...argv, 'spiffe://example.org/ns/billing/sa/x', '--json']);
    expect([denied.code, JSON.parse(denied.out)]).toMatchObject([0, { effect: 'deny', rule: '' }]);
  });

  it('explain queries the broker’s active policy', async () => {
    shell.answers('ExplainPolicy', {
      decision: 'deny',
      rule: 'no-billing',
      policyHash: 'sha256:11',
      considered: [{ rule: 'no-billing', matched: true, missing: [], effect: 'deny' }],
      refusals: [
        { reason: 'POLICY_DENIED', text: 'the rule no-billing denies it' },
        { reason: 'KEY_UNUSABLE', text: 'the key is frozen' },
      ],
    });
    const run = await shell.run([
      'policy',
      'explain',
      '--workload',
      'spiffe://example.org/x',
      '--operation',
      'random',
    ]);
    expect(run.out).toBe(
      'deny, by the rule no-billing\nalso: the key is frozen (KEY_UNUSABLE)\npolicy sha256:11\n  deny  no-billing  matches\n',
    );
    expect(shell.seen).toMatchObject({ workload: 'spiffe://example.org/x', operation: 'random', key: '' });
  });

  it('explain reports required approvals', async () => {
    shell.answers('ExplainPolicy', {
      decision: 'pending',
      rule: 'settles',
      policyHash: 'sha256:11',
      considered: [
        { rule: 'settles', matched: true, missing: ['needs 2 approvals of treasury'], effect: 'allow' },
      ],
      refusals: [{ reason: 'APPROVAL_REQUIRED', text: 'needs 2 approvals of treasury' }],
    });
    const run = await shell.run([
      ...['policy', 'explain', '--workload', 'spiffe://example.org/x', '--operation', 'random'],
    ]);
    expect(run.out).toContain('pending, by the rule settles: needs 2 approvals of treasury\n');
  });

  it('reload prints the active policy hash or the error', async () => {
    shell.answers('ReloadPolicy', {
      policyHash: 'sha256:22',
      log: { origin: 'example.org/log', leafIndex: 7 },
    });
    expect((await shell.run(['policy', 'reload'])).out).toBe('policy:    sha256:22\nlog entry: 7\n');
    shell.answers('ReloadPolicy', { policyHash: 'sha256:22', warning: 'this change voids requests' });
    expect((await shell.run(['policy', 'reload'])).out).toMatch(/warning: +this change voids requests/);
    shell.broker.answers.set('ReloadPolicy', () => {
      throw refusal('REQUEST_INVALID', 'no', 'policy.yaml:3:1: unknown key');
    });
    expect((await shell.run(['policy', 'reload'])).err).toContain('policy.yaml:3:1: unknown key');
  });
});
