import { mkdir, mkdtemp, readFile, rename, rm, symlink, truncate, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { KnownNames } from '../../../policy/load/lint-rules.ts';
import { ALICE, hashOf } from '../../../test/fakes/approvals/governance-fixture.ts';
import { expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { FakePolicyLog } from '../../../test/fakes/policy/fake-policy-log.ts';
import { flawedRule, soundRule } from '../../../test/fakes/policy/findings.ts';
import { AuditError } from '../../audit/entry/entry.ts';
import { EDIT_ENTRY } from '../../audit/entry/policy-author.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { asPort } from '../../state/sqlite/port.ts';
import { PolicyRows } from '../../state/tables/policy-rows.ts';
import { outdatedPolicyAlarms } from '../status/policy-rules.ts';
import { MAX_SHOWN_FINDINGS } from './first-findings.ts';
import { PolicyHistory } from './history.ts';
import { type CompiledPolicy, compileActivePolicy, PolicyHolder } from './policy-holder.ts';
import { RecoveryHold } from './recovery-hold.ts';

const API = 'spiffe://example.org/ns/payments/sa/api';

function policy(operations: string): string {
  return `version: 1
rules:
  - id: signs
    workloads: [${API}]
    keys: [payments/jwt]
    operations: [${operations}]
`;
}

const [ONE, TWO] = [policy('sign'), policy('sign, verify')];

let directory: string;
let file: string;
let log: FakePolicyLog;
let rows: PolicyRows;
let holder: PolicyHolder | undefined;

async function open(
  names?: Partial<KnownNames>,
  compiled?: CompiledPolicy,
  administrators = [ALICE],
): Promise<PolicyHolder> {
  holder?.close();
  holder = await PolicyHolder.open({
    file,
    history: await PolicyHistory.open(join(directory, 'policies')),
    hold: await RecoveryHold.open(join(directory, 'policies')),
    administrators,
    trustDomain: 'example.org',
    compiled,
    audit: log,
    store: asPort(rows),
    names: names && (() => names),
    log: () => undefined,
  });
  return holder;
}

const nextEntry = (): Promise<void> =>
  new Promise((resolve) => {
    log.onAppend = () => resolve();
  });

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'policy-holder-'));
  file = join(directory, 'policy.yaml');
  log = new FakePolicyLog();
  rows = new PolicyRows(new StateStore(':memory:'));
  await writeFile(file, ONE);
});
afterEach(async () => {
  holder?.close();
  holder = undefined;
  await rm(directory, { recursive: true });
});

describe('the author of a changed file', () => {
  const BOB = 'spiffe://example.org/human/bob';
  const THREE = policy('verify');
  const UNKNOWN = { by: '', editors: [] };

  function announce(by: string, from: string, to: string, withdrawn = false) {
    const detail = { before: hashOf(from), after: hashOf(to), withdrawn };
    const audit = async () => (await log.append({ ...EDIT_ENTRY, subject: by, detail })).leafIndex;
    return holder!.announce({ ...detail, by }, audit);
  }

  beforeEach(() => open());

  describe.each([
    ['a reload', () => holder!.reload()],
    ['a restart', () => open()],
  ])('after %s', (_name, load) => {
    async function deploy(text: string) {
      await writeFile(file, text);
      await load();
      return (await holder!.activations(1))[0];
    }

    it('is who announced it, for one activation only', async () => {
      await announce(BOB, ONE, TWO);
      expect(await deploy(TWO)).toMatchObject({ by: BOB });
      expect(await deploy(ONE)).toMatchObject(UNKNOWN);
      expect(await deploy(TWO)).toMatchObject(UNKNOWN);
    });

    it('is not who announced another file, or a file that was already written', async () => {
      await announce(BOB, ONE, THREE);
      await writeFile(file, TWO);
      expect(await announce(ALICE, ONE, TWO)).toContain('already has');
      expect(await deploy(TWO)).toMatchObject(UNKNOWN);
      expect(await deploy(THREE)).toMatchObject(UNKNOWN);
    });

    it('is not a mere reader who announces an earlier policy', async () => {
      await deploy(TWO);
      expect(await announce(BOB, TWO, ONE)).toContain('earlier policy');
      await announce(ALICE, TWO, ONE);
      expect(await deploy(ONE)).toMatchObject({ by: ALICE });
    });

    it('is contested if two callers announce the same file', async () => {
      await announce(ALICE, ONE, TWO);
      await announce(BOB, ONE, TWO);
      expect(await deploy(TWO)).toMatchObject({ by: '', editors: [ALICE, BOB], attribution: 'contested' });
    });

    it('stays when another caller withdraws', async () => {
      await announce(BOB, ONE, TWO);
      await announce(ALICE, ONE, TWO);
      await announce(BOB, ONE, TWO, true);
      expect(await deploy(TWO)).toMatchObject({ by: ALICE });
    });

    it('stays during a flood of announcements', async () => {
      await announce(ALICE, ONE, TWO);
      for (let i = 0; i < 1000; i++) await announce(BOB, ONE, THREE, true);
      expect(await deploy(TWO)).toMatchObject({ by: ALICE });
    });

    it.each([
      ['one reader', () => `${BOB}2`, BOB],
      ['many readers', (i: number) => `${BOB}${i}`, ALICE],
    ])('is known after a flood from %s', async (_who, reader, author) => {
      for (let i = 0; i < 500; i++) {
        await announce(reader(i), ONE, THREE);
        await announce(reader(i), ONE, THREE, true);
      }
      await announce(author, ONE, TWO);
      expect(await deploy(TWO)).toMatchObject({ by: author });
    });

    it('is not who withdrew the edit after a flood', async () => {
      await announce(ALICE, ONE, TWO);
      for (let i = 0; i < 1000; i++) await announce(ALICE, ONE, THREE);
      await announce(ALICE, ONE, TWO, true);
      expect(await deploy(TWO)).toMatchObject(UNKNOWN);
    });

    it('is everyone whose edits are deployed together', async () => {
      await announce(ALICE, ONE, TWO);
      await announce(BOB, TWO, THREE);
      expect(await deploy(THREE)).toMatchObject({ by: '', editors: [ALICE, BOB], attribution: '' });
    });

    it('is known for an edit that was made while the one before was being deployed', async () => {
      await announce(ALICE, ONE, TWO);
      await announce(BOB, TWO, THREE);
      expect(await deploy(TWO)).toMatchObject({ by: ALICE });
      expect(await deploy(THREE)).toMatchObject({ by: BOB });
    });

    it('is partly unknown after an edit by hand, which nobody can claim later', async () => {
      await announce(ALICE, TWO, THREE);
      await announce(BOB, ONE, TWO);
      expect(await deploy(THREE)).toMatchObject({ by: '', editors: [ALICE], attribution: 'partial' });
    });
  });
});

describe('the active policy', () => {
  it('warns about rules that match no existing key', async () => {
    const keys = ['payments/other'];
    const held = await open({ knownKeys: keys });
    expect(await held.ruleIssues()).toMatchObject([{ message: 'the rule `signs` matches no existing key' }]);
    keys.push('payments/jwt');
    expect(await held.ruleIssues()).toEqual([]);
    await writeFile(file, policy('sign').replace('payments/jwt', 'payments/*/*'));
    await held.reload();
    expect(await held.ruleIssues()).toHaveLength(1);
    expect(await (await open()).ruleIssues()).toEqual([]);
  });

  it('keeps the active policy and does not read a file over the size limit', async () => {
    const held = await open();
    await truncate(file, 2 ** 36);
    for (const attempt of [() => held.reload(), () => held.readFile(), () => open()])
      await expect(attempt()).rejects.toThrow('larger than 8388608 bytes');
    expect(held.refusal).toContain('larger than');
    expect(held.current.hash).toBe(hashOf(ONE));
  });

  it("hashes the file's bytes, not its decoded text", async () => {
    const text = `\ufeff${ONE.replaceAll('\n', '\r\n')}`;
    await writeFile(file, text);
    expect((await open()).current.hash).toBe(hashOf(text));
  });

  it("an upgrade keeps the old broker's active policy even if the file is now invalid", async () => {
    const old = await open();
    const compiled = compileActivePolicy(Buffer.from(ONE), {
      file,
      administrators: [ALICE],
      trustDomain: 'example.org',
    });
    await writeFile(file, TWO);
    await old.reload();
    await writeFile(file, policy('sing'));
    const held = await open(undefined, compiled);
    expect(held.current.hash).toBe(hashOf(TWO));
    await Promise.all([nextEntry(), held.startWatching()]);
    expect(held.refusal).toContain('sing');
  });

  it('audits the initial policy only at the first start', async () => {
    await open();
    expect(log.entries).toMatchObject([
      { kind: 'policy', decision: 'allow', detail: { before: '', after: hashOf(ONE), rules: 1 } },
    ]);
    await open();
    expect(log.entries).toHaveLength(1);
  });

  it('audits the diff of a policy that changed while the broker was stopped', async () => {
    await open();
    await writeFile(file, TWO);
    await open();
    expect(log.entries[1]?.detail).toEqual({
      before: hashOf(ONE),
      after: hashOf(TWO),
      rules: 1,
      differences: [
        `${API} gains verify with payments/jwt, by signs`,
        'rule signs changed',
        '  operations: adds "verify"',
      ],
    });
  });

  it('applies a changed file only after storing and auditing it', async () => {
    const held = await open();
    await writeFile(file, TWO);
    log.onAppend = () => expect(held.current.hash).toBe(hashOf(ONE));
    expect((await held.reload()).hash).toBe(hashOf(TWO));
    expect(held.current.hash).toBe(hashOf(TWO));
    expect(Buffer.from((await held.read(''))!).toString()).toBe(TWO);
    expect(Buffer.from((await held.read(hashOf(ONE)))!).toString()).toBe(ONE);
  });

  it('an active policy that a new release finds invalid stays active with warnings, but cannot be reactivated once replaced', async () => {
    const NEVER = `${ONE}  - id: evil
    effect: deny
    workloads: [${API}]
    keys: [payments/jwt]
    operations: [sign-jwt]
    when: 'request.jwt.aud == "https://evil"'
    except-operations: [sign]
`;
    await writeFile(file, NEVER);
    await expect(open()).rejects.toThrow('is a list of strings, and is never equal to a string');
    // Recreate the audit entry and state that the previous release left.
    const activated = { hash: hashOf(NEVER), isGoverned: false };
    await log.append({
      kind: 'policy',
      operation: 'activate',
      decision: 'allow',
      performed: 'yes',
      subject: 'lastmile',
      detail: { before: '', after: hashOf(NEVER), rules: 2 },
    });
    rows.begin(undefined, activated);
    rows.settle(activated);
    const held = await open();
    expect(held.current.hash).toBe(hashOf(NEVER));
    expect(held.tolerated.first).toMatchObject([
      { line: 12, message: expect.stringContaining('is never equal to a string') },
    ]);
    await writeFile(file, NEVER.replace('[sign]', '[sign, verify]'));
    await held.reload();
    expect(held.tolerated.count).toBe(1);
    await expectRemedy(
      'policy-outdated',
      () => outdatedPolicyAlarms(held.tolerated),
      async () => {
        await writeFile(file, ONE);
        await held.reload();
      },
    );
    expect(held.tolerated).toEqual({ first: [], count: 0 });
    // The diff is audited even though the previous policy would no longer load.
    expect(log.entries.at(-1)?.detail).toMatchObject({
      differences: expect.arrayContaining(['rule evil removed']),
    });
    await expect(held.activate(hashOf(NEVER), ALICE)).rejects.toThrow('can no longer be activated');
  });

  it('shows only the first of thousands of findings, and says how to print the rest', async () => {
    const rules = Array.from({ length: 2000 }, (_, i) => flawedRule(`r${i}`));
    const text = (more: object[]) => JSON.stringify({ version: 1, rules: [...rules, ...more] });
    const held = await open();
    await held.adopt(Buffer.from(text([])), { by: '', differences: [] });
    const alarms = outdatedPolicyAlarms(held.tolerated);
    await expectAlarm('policy-outdated', alarms);
    expect(alarms).toHaveLength(MAX_SHOWN_FINDINGS + 1);
    expect(alarms.at(-1)?.summary).toContain('2000 errors');
    const { issues } = await held.check(Buffer.from(text([flawedRule('new')])), 'next');
    expect(issues).toMatchObject([{ path: 'rules[2000].operations' }]);
  });

  it('raises the alarm for a finding that depends on lastmile.yaml, and still warns of unknown keys', async () => {
    const role = '{ id: staff, members: ["spiffe://example.org/sso/*"], allow: { methods: ["Admin.*"] } }';
    await writeFile(file, `${ONE}roles: [${role}]\n`);
    await open();
    const held = await open({ peoplePrefix: 'spiffe://example.org/sso', knownKeys: [] });
    expect(await held.ruleIssues()).toMatchObject([{ path: 'rules[0].keys' }]);
    expect(outdatedPolicyAlarms(held.tolerated)).toMatchObject([{ about: ['roles[0].members[0]'] }]);
  });

  it('starts on an edit that keeps a finding and takes the keys from a new administrator', async () => {
    const text = (workload: string) => {
      const limited = {
        ...soundRule('a'),
        workloads: [workload],
        limits: [{ max: 5, per: '1h', by: 'key' }],
      };
      return JSON.stringify({ version: 1, rules: [flawedRule('old'), limited] });
    };
    const held = await open();
    await held.adopt(Buffer.from(text(API)), { by: '', differences: [] });
    expect((await held.tryAdministrators([ALICE, API])).objections).toHaveLength(1);
    await writeFile(file, text(`${API}-2`));
    expect((await open(undefined, undefined, [ALICE, API])).tolerated.count).toBe(1);
    expect(log.entries.at(-1)?.detail?.['differences']).toContainEqual(expect.stringContaining('rule a'));
  });

  it('raises no alarm for an overlap with a rule that has expired', async () => {
    const limits = [{ max: 5, per: '1h', by: 'key' }];
    const expired = { ...soundRule('a'), id: 'expired', limits, 'not-after': '2026-02-01T00:00:00Z' };
    const text = (...more: object[]) =>
      JSON.stringify({ version: 1, rules: [soundRule('a'), expired, ...more] });
    await writeFile(file, text());
    const held = await open();
    expect(held.tolerated.count).toBe(0);
    await held.adopt(Buffer.from(text(soundRule('b'))), { by: '', differences: [] });
    expect(held.tolerated.count).toBe(0);
  });

  it('starts after a recovery on a file that restricts a lost key, whose name looks misspelt', async () => {
    const deny = { id: 'no', effect: 'deny', workloads: [API], keys: ['payments/jwts'], operations: ['all'] };
    const names = { knownKeys: ['payments/jwt'] };
    await open(names);
    await writeFile(file, `${ONE}  - ${JSON.stringify(deny)}\n`);
    await expect(open(names)).rejects.toThrow('the similar `payments/jwt`');
    await (await RecoveryHold.open(join(directory, 'policies'))).begin([], hashOf(ONE), hashOf(ONE));
    expect((await open(names)).current.ruleCount).toBe(2);
  });

  it('tolerates the findings of the policy that was active when a recovery lost its text', async () => {
    const lost = JSON.stringify({ version: 1, rules: [flawedRule('old')] });
    await open();
    await (await RecoveryHold.open(join(directory, 'policies'))).begin([], hashOf(ONE), hashOf(lost));
    await writeFile(file, `${lost}\n`);
    await expect(open()).rejects.toThrow('`old`');
    await writeFile(file, lost);
    expect((await open()).current.hash).toBe(hashOf(lost));
  });

  it('preserves windows, limits and conditions when loaded in a worker thread', async () => {
    const held = await open();
    await writeFile(
      file,
      `${ONE}    when: 'request.bytes <= 64'
    windows: [{ days: mon-fri, from: "08:00", to: "18:00", zone: Europe/Berlin }]
    limits: [{ max: 5, per: 1s, by: workload }]
`,
    );
    await held.reload();
    const decide = (bytes: number, now: string) =>
      held.current.decide({
        spiffeId: API,
        key: 'payments/jwt',
        operation: 'sign',
        algorithm: 'ES256',
        decisionInputs: {
          now: Date.parse(now),
          clockDoubtMs: 0,
          bytes,
          content: 'message',
          version: 0,
          evidence: ['x509-svid'],
          peerAddress: '10.0.0.1',
        },
      });
    expect(decide(64, '2026-11-23T12:00:00Z')).toMatchObject({
      effect: 'allow',
      alternatives: [{ limits: [{ max: 5 }] }],
    });
    expect(decide(65, '2026-11-23T12:00:00Z').effect).toBe('deny');
    expect(decide(64, '2026-11-23T20:00:00Z').effect).toBe('deny');
  });

  it('keeps the active policy if the new one cannot be audited', async () => {
    const held = await open();
    await writeFile(file, TWO);
    log.failure = new AuditError('AUDIT_UNAVAILABLE', 'no space left');
    await expect(held.reload()).rejects.toThrow(AuditError);
    expect(held.current.hash).toBe(hashOf(ONE));
    log.failure = undefined;
    await held.reload();
    expect(held.current.hash).toBe(hashOf(TWO));
  });

  it('keeps the active policy if the new one is invalid, and audits the rejection once', async () => {
    const held = await open();
    await writeFile(file, 'version: 1\nrules: 7\n');
    for (let i = 0; i < 2; i++) {
      await expect(held.reload()).rejects.toMatchObject({ reason: 'REQUEST_INVALID' });
    }
    expect(held.refusal).toContain('policy.yaml:2:8: ');
    expect(log.entries.filter(({ decision }) => decision === 'deny')).toHaveLength(1);
    await writeFile(file, ONE);
    await held.reload();
    expect(held.refusal).toBe('');
  });

  it('serialises a concurrent reload and activation', async () => {
    const held = await open();
    await writeFile(file, TWO);
    const [first, second] = await Promise.all([held.reload(), held.activate(hashOf(ONE), ALICE)]);
    expect([first.hash, second.hash]).toEqual([hashOf(TWO), hashOf(ONE)]);
    expect(held.current.hash).toBe(hashOf(ONE));
  });
});

describe('policy rollback', () => {
  it('activates an earlier version, rewrites the file, and records the operator', async () => {
    const held = await open();
    await writeFile(file, TWO);
    await held.reload();
    await held.activate(hashOf(ONE), ALICE);
    expect(held.current.hash).toBe(hashOf(ONE));
    expect(await readFile(file, 'utf8')).toBe(ONE);
    expect(await held.activations(10)).toMatchObject([
      { policyHash: hashOf(ONE), before: hashOf(TWO), by: ALICE, leafIndex: 2, isKept: true },
      { policyHash: hashOf(TWO), before: hashOf(ONE), by: '', leafIndex: 1, isKept: true },
      { policyHash: hashOf(ONE), before: '', by: '', leafIndex: 0, isKept: true },
    ]);
  });

  it('overwrites an invalid policy file with the chosen policy version, and clears the reload error', async () => {
    const held = await open();
    await writeFile(file, 'no policy');
    await expect(held.reload()).rejects.toThrow();
    await held.activate(hashOf(ONE), ALICE);
    expect([held.refusal, await readFile(file, 'utf8')]).toEqual(['', ONE]);
  });

  it('rejects a policy that was never active on this broker', async () => {
    const held = await open();
    await expect(held.activate(hashOf('version: 1\n'), ALICE)).rejects.toMatchObject({
      reason: 'REQUEST_INVALID',
    });
  });

  it('changes nothing if the rollback cannot be audited', async () => {
    const held = await open();
    await writeFile(file, TWO);
    await held.reload();
    log.failure = new AuditError('AUDIT_UNAVAILABLE', 'no space left');
    await expect(held.activate(hashOf(ONE), ALICE)).rejects.toThrow(AuditError);
    expect([held.current.hash, await readFile(file, 'utf8')]).toEqual([hashOf(TWO), TWO]);
  });
});

describe('policy file reloads', () => {
  it('warns of a count that starts afresh, also if the file was already applied', async () => {
    const limited = (terms: string) => `${ONE}    limits: [{ per: 1d, by: key, ${terms} }]\n`;
    await writeFile(file, limited('max: 5'));
    const held = await open();
    await writeFile(file, limited('max: 5, epoch: 2'));
    await held.reload();
    await held.reload();
    expect(held.voidWarning).toBe(
      'the limit of the rule `signs` starts afresh in epoch 2, without its count',
    );
    await writeFile(file, limited('max: 4, epoch: 2'));
    await held.reload();
    expect(held.voidWarning).toBeUndefined();
  });

  it('reloads when the file changes', async () => {
    const held = await open();
    await held.startWatching();
    const recorded = nextEntry();
    await writeFile(file, TWO);
    await recorded;
    // This queues behind the reload in progress.
    await held.reload();
    expect(held.current.hash).toBe(hashOf(TWO));
  });

  it('reloads a file that is reverted immediately after an activation', async () => {
    const held = await open();
    await writeFile(file, TWO);
    await held.reload();
    await held.startWatching();
    await held.activate(hashOf(ONE), ALICE);
    const recorded = nextEntry();
    await writeFile(file, TWO);
    await recorded;
    await held.reload();
    expect(held.current.hash).toBe(hashOf(TWO));
  });

  it('reloads after a directory symlink swap, as kubelet does for a ConfigMap', async () => {
    const at = (...names: string[]): string => join(directory, 'volume', ...names);
    const write = async (version: string, text: string): Promise<void> => {
      await mkdir(at(version), { recursive: true });
      await writeFile(at(version, 'policy.yaml'), text);
      await symlink(version, at('..data_tmp'));
      await rename(at('..data_tmp'), at('..data'));
    };
    await write('..1', ONE);
    await symlink('..data/policy.yaml', at('policy.yaml'));
    await rm(file);
    await symlink('volume/policy.yaml', file);
    const held = await open();
    await held.startWatching();
    const recorded = nextEntry();
    await write('..2', TWO);
    await recorded;
    await held.reload();
    expect(held.current.hash).toBe(hashOf(TWO));
  });

  it('loads 10,000 rules without blocking the event loop', async () => {
    const held = await open();
    const rules = Array.from(
      { length: 10_000 },
      (_, i) => `  - id: rule-${i}
    workloads: [spiffe://example.org/ns/n${i % 97}/sa/w${i}]
    keys: [team-${i % 89}/key-${i}]
    operations: [sign, verify]
`,
    );
    await writeFile(file, `version: 1\nrules:\n${rules.join('')}`);
    // Measure this thread's CPU time, so that other load on the machine does not affect the result.
    const spentMs = (): number => {
      const { user, system } = process.threadCpuUsage();
      return (user + system) / 1000;
    };
    let longestMs = 0;
    let last = spentMs();
    const timer = setInterval(() => {
      longestMs = Math.max(longestMs, spentMs() - last);
      last = spentMs();
    }, 5);
    const before = process.cpuUsage();
    const policyOfMany = await held.reload();
    const { user, system } = process.cpuUsage(before);
    clearInterval(timer);
    longestMs = Math.max(longestMs, spentMs() - last);
    expect(policyOfMany.ruleCount).toBe(10_000);
    // A worker thread parses the file, which is most of the processor time of the reload.
    expect(longestMs / ((user + system) / 1000)).toBeLessThan(0.25);
  });
});

describe('an invalid certificate profile', () => {
  const PROFILE = `certificateProfiles:
  - id: web
    issuer: |
      -----BEGIN CERTIFICATE-----
      AAAA
      -----END CERTIFICATE-----
    subject: {}
    names: { dns: ["*.example.org"] }
    validity: { max: 1d }
    keyUsage: [digitalSignature]
`;

  it("rejects the policy with the error's position, on reload and at startup", async () => {
    const held = await open();
    await writeFile(file, `${TWO}${PROFILE}`);
    await expect(held.reload()).rejects.toThrow(
      /policy\.yaml:9:13: a certificate of the issuer cannot be read/,
    );
    expect(held.current.hash).toBe(hashOf(ONE));
    await expect(open()).rejects.toThrow(/policy\.yaml:9:13: a certificate of the issuer cannot be read/);
  });

  it('check() reports the invalid profile, and warns about unknown keys', async () => {
    const held = await open({ knownKeys: ['payments/other'], knownWorkloads: [API] });
    expect((await held.check(Buffer.from(`${TWO}${PROFILE}`), 'new.yaml')).issues).toMatchObject([
      { file: 'new.yaml', line: 9, message: expect.stringContaining('cannot be read') },
    ]);
    expect(await held.check(Buffer.from(TWO), 'new.yaml')).toMatchObject({
      issues: [],
      warnings: [{ file: 'new.yaml', line: 5, message: expect.stringContaining('key') }],
      summary: { allowRules: 1, denyRules: 0, roles: 0 },
    });
    expect(held.current.hash).toBe(hashOf(ONE));
  });
});
