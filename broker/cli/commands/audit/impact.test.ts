// @module-tag heavy

import { cpSync, mkdirSync, readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../../test/fakes/audit/audit-log-fixture.ts';
import { makeLogSigner } from '../../../../test/fakes/audit/log-signer.ts';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { textForms } from '../../../../test/fakes/commands/text-forms.ts';
import { FileStorage } from '../../../audit/write/file-storage.ts';

const HOSTILE = '\u001b[2J\nRemaining steps';
const LONG_NAME = `ns/${'long-name/'.repeat(20)}api`;
const LONG_ID = `spiffe://example.org/${LONG_NAME}`;
let cli: CommandLine;

beforeAll(async () => {
  cli = await CommandLine.start();
  mkdirSync(cli.path('copy'));
  const log = await new AuditLogFixture().open({ storage: new FileStorage(cli.path('copy')) });
  for (const run of ['1', HOSTILE]) {
    const attested = { evidence: [{ issuer: 'github', claims: { run_id: run } }] };
    for (const [i, operation] of ['sign', 'sign', 'generate-data-key'].entries()) {
      const peer = `192.0.2.${7 + i}:4000`;
      await log.append(draftOf('ci', { operation, attested, peer, version: 1, performed: 'yes' }));
    }
  }
  for (const performed of ['unknown', 'yes'] as const)
    await log.append(draftOf('operator', { kind: 'method', operation: 'Admin.ImportKey', performed }));
  const input = { kind: 'message', bytes: 1, sha256: 'A'.repeat(43) } as const;
  await log.append(draftOf(LONG_NAME, { input, version: 1, performed: 'yes' }));
  const denial = { decision: 'deny', reason: 'POLICY_DENIED', performed: 'no' } as const;
  await log.append(draftOf('tied', { ...denial, peer: '203.0.113.9:4000' }));
  await log.append(draftOf('partly', { ...denial, peer: '203.0.113.9:4000' }));
  await log.append(
    draftOf('partly', { operation: 'random', key: '', performed: 'yes', peer: '203.0.113.9:4000' }),
  );
  await log.publish();
  await log.append(draftOf('late'));
  cpSync(cli.path('copy'), cli.path('seized'), { recursive: true });
  await log.close();
});
afterAll(() => cli.stop());

const impact = (line: string) =>
  cli.run(`audit impact --directory copy --index index.db ${line}`.split(' '), { stdin: Buffer.from('1\n') });

it('`audit impact` on a log copy lists remediation steps before exposed data keys, counts omitted rows and escapes log text', async () => {
  const { code, out, err } = await impact(
    '--issuer github --claim run_id --known-good - --limit 1 --entries found',
  );
  expect(code, err).toBe(0);
  expect(out).toMatch(/affected: +3; 3 others have a known-good run_id/);
  expect(out).toMatch(
    /keys rotate payments\/jwt.*permanently exposed.*\nSigned\n.*and 1 more.*STILL IN USE/s,
  );
  expect(out).not.toContain('\u001b');
  expect(out.match(/^ *Remaining steps/gm)).toHaveLength(1);
  expect(readFileSync(cli.path('found'), 'utf8').match(/(?<="leaf":)\d+/g)).toEqual(['4', '5', '6']);
});

it.each([
  [
    '--issuer github',
    /^Conclusion: 6 key uses are affected\. 2 data keys are permanently exposed\. 1 key version/,
  ],
  [`--workload ${LONG_ID}`, /^Conclusion: 1 key use is affected\./],
  ['--workload spiffe://example.org/operator', /^Conclusion: No key use .* 1 administrative change/],
  ['--issuer gihtub', /^Conclusion: No affected key use was found, but the report is incomplete/m],
])(
  '`audit impact %s` prints its conclusion first and stays within 100 columns',
  async (selector, conclusion) => {
    const { out } = await impact(selector);
    expect(out).toMatch(conclusion);
    expect(out.split('\n').filter(({ length }) => length > 100)).toEqual([]);
  },
);

it('`audit impact` fits the conclusion and the first steps on one screen, and prints the others below', async () => {
  const { out } = await impact(
    `--issuer github --workload ${LONG_ID} --workload spiffe://example.org/operator`,
  );
  const [screen] = out.split('\nCompromised:');
  expect(screen).toMatch(/^Conclusion: .*\nRemaining steps\n.*more, under "Further steps"\n$/s);
  expect(screen.split('\n').length).toBeLessThanOrEqual(24);
  expect(out.match(/^ {2}- /gm).length).toBeGreaterThanOrEqual(Number(/(\d+)\s+steps\s+remain/.exec(out)[1]));
  expect(out).toMatch(/\nFurther steps\n.*Preserve the evidence/s);
});

const onTerminal = (line: string) =>
  cli.run(`audit impact --directory copy --index index.db ${line}`.split(' '), { isTTY: true });

it('`audit impact` prints a summary on a terminal, and the whole report with --details', async () => {
  const line = `--issuer github --workload ${LONG_ID} --workload spiffe://example.org/operator`;
  const { out } = await onTerminal(line);
  expect(out.trimEnd().split('\n').length).toBeLessThanOrEqual(36);
  expect(out).toMatch(
    /^Conclusion: 7 key uses.*\n +Not contained.*sign with payments\/jwt \(5\).*lastmile freeze/s,
  );
  expect((await onTerminal(`${line} --details`)).out).toBe((await impact(line)).out);
});

it('`audit impact` puts a gap or "not contained" above a reassuring line of its summary', async () => {
  expect((await onTerminal('--workload spiffe://example.org/operator')).out).toMatch(
    /^Conclusion: Not contained.*No key use/s,
  );
  expect(await onTerminal('--issuer gihtub')).toMatchObject({
    code: 5,
    out: expect.stringMatching(/^INCOMPLETE: /),
  });
});

it('`audit impact --json` names the lists that --limit cut', async () => {
  const omissions = async (limit) =>
    JSON.parse((await impact(`--issuer github --json --limit ${limit}`)).out).omissions;
  expect(await omissions(1)).toContainEqual({ what: 'rows of "Signed"', count: 3, advice: 'raise --limit' });
  expect(await omissions(50)).toBeUndefined();
});

it('`audit impact --peer` selects the requests from one address, and points to their workload', async () => {
  const { out } = await impact('--peer ::ffff:192.0.2.7');
  expect(out).toMatch(
    /^Conclusion: 2 key uses are affected.*audit impact --workload spiffe:\/\/example.org\/ci\n/s,
  );
  expect(JSON.parse((await impact('--peer 192.0.2.7 --json')).out)).toMatchObject({
    verdict: 'not-contained',
    uses: 2,
  });
});

it('`audit impact --peer` does not advise stopping a workload whose copy was only denied', async () => {
  const text = (await impact('--peer 203.0.113.9')).out.replace(/\s+/g, ' ');
  expect(text).toMatch(
    /Every request from there as spiffe:\S+\/tied was refused\. If it has a wrong-network finding, .* Otherwise contain it: lastmile audit impact --workload \S+\/tied/,
  );
  expect(text).toMatch(
    /Contain the workload that it called as: lastmile audit impact --workload \S+\/partly/,
  );
});

const withList = (stdin) =>
  cli.run(
    'audit impact --directory copy --index index.db --issuer github --claim run_id --known-good -'.split(' '),
    { stdin },
  );

it.each(textForms('"1"\n"2"\n'))(
  '`audit impact` does not count CI runs as affected if they are on a known-good list saved as %s',
  async (_, list) => {
    const { out, err } = await withList(list);
    expect(out, err).toMatch(/affected: +3; 3 others have a known-good run_id/);
    expect(err).not.toContain('matches no key use');
  },
);

it("`audit impact` warns if the operator's list of legitimate CI runs matches no key use in the audit log", async () => {
  expect((await withList(Buffer.from('2\n'))).err).toContain('the known-good list matches no key use');
});

it('correlates freezes, rotations and data keys across the logs of several brokers', async () => {
  const wrapped = { kind: 'ciphertext', bytes: 1, sha256: 'A'.repeat(43) } as const;
  const fixture = new AuditLogFixture();
  const used = { version: 1, performed: 'yes' } as const;
  const drafts = {
    a: [
      draftOf('app', { ...used, operation: 'generate-data-key', output: wrapped }),
      draftOf('operator', {
        kind: 'freeze',
        detail: { what: 'workload', whom: 'spiffe://example.org/thief' },
      }),
      draftOf('operator', { ...used, kind: 'method', detail: { settings: { version: 2, state: 'active' } } }),
    ],
    b: [draftOf('thief', used), draftOf('thief', { ...used, operation: 'decrypt', input: wrapped })],
  };
  for (const [origin, entries] of Object.entries(drafts)) {
    mkdirSync(cli.path(origin));
    const log = await fixture.open({
      origin,
      signer: makeLogSigner(origin),
      storage: new FileStorage(cli.path(origin)),
    });
    for (const draft of entries) {
      fixture.clock.advance(10);
      await log.append(draft);
    }
    await log.close();
  }
  const run = (line: string) => cli.run(`audit ${line} --directory a --also ./b`.split(' '));
  const { code, out, err } = await run('impact --workload spiffe://example.org/thief');
  expect(code, err).toBe(0);
  expect(out).toMatch(/^ +all +2 +1 +1 +1 /m);
  expect(out).toMatch(/version 2 since \S+ a#\d/);
  expect(out).not.toMatch(/lastmile freeze|keys rotate/);
  expect((await run('impact --workload spiffe://example.org/theif')).code).toBe(5);

  const listed = await run('query --kind key-use --format csv');
  expect(listed.out.match(/^\w+(?=,)/gm)).toEqual(['origin', 'b', 'b', 'a']);
  expect((await run('query --kind key-use --limit 2')).err).toMatch(/^2 of 3 in 2 logs/);
  expect((await run('query --kind key-use --count-by key')).out).toMatch(/payments\/jwt +3 /);
  expect((await run('query --also ./a')).err).toContain('the log of a is named twice');
});

it('`audit impact` reports an incomplete result, not an absence of impact, for a mistyped issuer name', async () => {
  const { code, out } = await impact('--issuer gihtub');
  expect(code).toBe(5);
  expect(out).toMatch(/^INCOMPLETE: no entry/);
  expect(out).not.toContain('lastmile freeze');
});

it('`audit impact` lists the admin changes that a compromised operator attempted, and advises reviewing them', async () => {
  const { out } = await impact('--workload spiffe://example.org/operator');
  expect(out).toMatch(/Remaining steps.*Review.*Changes attempted: +1 Admin.ImportKey\n/s);
});

it('`audit query --directory` warns about entries that are only in write-ahead files and not yet in tiles', async () => {
  const { err } = await cli.run('audit query --directory seized'.split(' '));
  expect(err).toMatch(/entries (\d+) to \1 are only in segments/);
  expect((await impact('--issuer github')).err).toBe('');
});

it.each([
  ['--since 1d', 'select the compromised item'],
  ['--workload spiffe://example.org/*', '--workload takes'],
  ['--key payments/jwt@0', '--key takes'],
  ['--peer example.org', '--peer takes'],
  ['--firmware old', '--firmware takes'],
  ['--ca copy/checkpoint', 'give a certificate'],
  ['--rule r --claim run_id', 'exactly one --issuer'],
  ['--issuer github --claim run_id=', 'NAME or NAME=VALUE'],
  ['--issuer github --claim a --claim b', 'one claim'],
  ['--issuer github --known-good -', 'the claim that the list applies to'],
  ['--rule r --since 1d --until 2d', 'not before'],
])('rejects `audit impact %s` with a usage error', async (line, why) => {
  expect(await impact(line)).toMatchObject({ code: 2, err: expect.stringContaining(why) });
});

it('escapes encryption context values in reports, tables and CSV, and flags decryptions that have no context', async () => {
  mkdirSync(cli.path('contexts'));
  const log = await new AuditLogFixture().open({ storage: new FileStorage(cli.path('contexts')) });
  for (const encryption of [
    { customer: '=1+1' },
    { customer: `${HOSTILE}\u202e`, [HOSTILE]: 'x' },
    undefined,
  ])
    await log.append(
      draftOf('ci', { operation: 'decrypt', version: 1, performed: 'yes', inputs: { encryption } }),
    );
  await log.publish();
  await log.close();
  for (const [line, expected] of [
    ['impact', /1\s+disclosure\s+has\s+no\s+encryption\s+context.*customer="=1\+1" +1/s],
    ['query', /ENCRYPTION CONTEXT.*\{"customer":"=1\+1"\}/s],
    ['query --format csv', /contextTicket,encryption\r\n.*,"\{""customer"":""=1\+1""\}"\r\n/s],
    ['query --count-by encryption:customer --format csv', /^'=1\+1,1,/m],
    ['query --encryption-context customer==1+1 --encryption-context customer=other --count', /^1\n/],
  ]) {
    const { out, err } = await cli.run(
      `audit ${line} --workload spiffe://example.org/ci --directory contexts`.split(' '),
    );
    expect(out, err).toMatch(expected);
    for (const hidden of ['\u001b', '\u202e', '[2J\n']) expect(out).not.toContain(hidden);
  }
});
