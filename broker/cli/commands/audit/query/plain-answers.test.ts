import { hash } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../../../test/fakes/audit/audit-log-fixture.ts';
import { CommandLine } from '../../../../../test/fakes/commands/command-line.ts';
import { auditedChange } from '../../../../audit/entry/audited-change.ts';
import { FileStorage } from '../../../../audit/write/file-storage.ts';

const IMAGE = `registry.example:5000/shop/app:1.2@sha256:${hash('sha256', 'app')}`;
let cli: CommandLine;

const audit = (line, options = {}) => cli.run(`audit ${line} --directory log`.split(' '), options);
const manifest = (configuration) =>
  draftOf('', {
    kind: 'software-generation',
    subject: 'lastmile',
    operation: 'start',
    detail: { configuration },
  });

beforeAll(async () => {
  cli = await CommandLine.start();
  mkdirSync(cli.path('log'));
  const log = await new AuditLogFixture().open({ storage: new FileStorage(cli.path('log')) });
  for (const configuration of ['a', 'b', 'b']) await log.append(manifest(configuration));
  const detail = { previous: 'crashed' };
  await log.append({ kind: 'log', subject: 'lastmile', operation: 'log.open', decision: 'allow', detail });
  await log.append(manifest('c'));
  const input = { kind: 'message', bytes: 3, sha256: hash('sha256', 'app', 'base64url') };
  await log.append(
    draftOf('ci', {
      key: 'release/app',
      input,
      output: { kind: 'signature', bytes: 3, sha256: hash('sha256', 'sig', 'base64url') },
      inputs: { breakGlass: true },
    }),
  );
  await auditedChange(
    log,
    draftOf('human/administrator', { kind: 'method', operation: 'Admin.CreateKey' }),
    () => undefined,
  );
  for (let i = 0; i < 14; i++) {
    const callerContext = i % 7 === 0 ? { reason: 'the nightly settlement run', ticket: 'OPS-1' } : undefined;
    const denial = { key: `payments/key-${i}`, decision: 'deny', reason: 'POLICY_DENIED', callerContext };
    await log.append(draftOf(`ns/payments/sa/caller-${i}`, denial));
  }
  await log.close();
});
afterAll(() => cli.stop());

it('tells starts from reloads in the table, and keeps their operation for programs', async () => {
  const { out } = await audit('query --operation start --oldest-first');
  expect(out.match(/(?<=lastmile +)(start|reload)\b/g)).toEqual(['start', 'reload', 'reload', 'start']);
  expect(out).toMatch(/was created\n.*configuration reloaded\n.*while running\n.*after a crash\n$/);
  expect((await audit('query --operation start --limit 1')).out).toContain('after a crash');
  const { entries } = JSON.parse((await audit('query --operation start --json')).out);
  expect(entries.map(({ entry }) => entry.operation)).toEqual(Array(4).fill('start'));
  expect(await audit('query --operation start --count')).toMatchObject({
    out: '4\n',
    err: expect.stringContaining('also matches reloads'),
  });
});

it('says why the table has fewer rows than entries, and only then', async () => {
  const query = (options = '') => audit(`query --operation Admin.CreateKey${options}`);
  const { out, err } = await query();
  expect(out.match(/Admin\.CreateKey/g)).toHaveLength(1);
  expect(err).toMatch(/^2 entries.*two entries but one row/s);
  expect((await query(' --format jsonl')).out.match(/Admin\.CreateKey/g)).toHaveLength(2);
  for (const options of [' --format jsonl', ' --limit 1']) {
    expect((await query(options)).err).not.toContain('one row');
  }
});

it('counts a change as two entries and one allowed request, and says so', async () => {
  const { out, err } = await audit('query --operation Admin.CreateKey --count-by workload');
  expect(out).toMatch(/administrator +2 +1 +0 /);
  expect(err).toMatch(/two entries, and is one allowed request\n$/);
  expect((await audit('query --operation Admin.CreateKey --count')).out).toBe('2\n');
});

it.each([
  ['query --key release/apq', 0],
  ['query --key release/apq --users', 0],
  ['query --key release/apq --key release/app --count', 0],
  [`find --digest ${IMAGE} --key release/apq`, 4],
  ['impact --key release/apq@1', 5],
])('`audit %s` names the mistyped key, and exits %i', async (line, exit) => {
  for (const isTTY of [false, true]) {
    const { code, out, err } = await audit(line, { isTTY });
    expect(out + err).toContain('never known a key named release/apq. Did you mean release/app?');
    expect(out).not.toContain('No logged use');
    expect(code).toBe(exit);
  }
  const { unknownNames } = JSON.parse((await audit(`${line} --json`)).out);
  expect(unknownNames).toMatchObject([{ name: 'release/apq', nearest: ['release/app'] }]);
});

it('finds an image by its reference, and calls its emergency use one', async () => {
  writeFileSync(cli.path('images'), `${IMAGE}\n`);
  for (const line of [`find --digest ${IMAGE}`, 'find --digests images']) {
    for (const isTTY of [false, true]) {
      expect(await audit(line, { isTTY })).toMatchObject({
        code: 0,
        out: expect.stringContaining('emergency'),
      });
    }
  }
  for (const reference of ['shop/app:latest', `a@${IMAGE}`, IMAGE.slice(0, -1)]) {
    expect(await audit(`find --digest ${reference}`)).toMatchObject({ code: 2 });
  }
});

it.each(['query --decision deny', 'query --count-by workload'])(
  '`audit %s` fits the terminal',
  async (line) => {
    for (const columns of [80, 100]) {
      const { out, err } = await audit(line, { isTTY: true, columns });
      const lines = (out + err).trimEnd().split('\n');
      expect(lines.filter(({ length }) => length > columns)).toEqual([]);
      expect(out).toContain('spiffe://example.org/ns/payments/sa/caller-13');
      if (columns === 100) expect(lines.length).toBeLessThanOrEqual(40);
    }
  },
);
