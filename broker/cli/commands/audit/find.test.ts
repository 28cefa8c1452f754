// @module-tag heavy

import { hash } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { rootCertificates } from 'node:tls';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../../test/fakes/audit/audit-log-fixture.ts';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import {
  apk,
  exe,
  jar,
  rpm,
  signedData,
  signerInfo,
  zip,
} from '../../../../test/fakes/releases/signed-files.ts';
import { FileStorage } from '../../../audit/write/file-storage.ts';

it("reports an incomplete search when another broker's log may hold the signature", async ({
  onTestFinished,
}) => {
  const cli = await CommandLine.start();
  onTestFinished(() => cli.stop());
  const find = () => cli.run(['audit', 'find', '--digest', 'a'.repeat(64)]);
  cli.answers('Query', { start: {} });
  expect(await find()).toMatchObject({ code: 4 });
  cli.answers('Query', { start: {}, otherOrigins: ['example.org/b'] });
  expect(await find()).toMatchObject({ code: 5, err: expect.stringContaining('the logs of example.org/b') });
});

describe('a signed file', () => {
  const [OURS, FOREIGN, UNREAD] = [1, 2, 3].map((fill) => Buffer.alloc(256, fill));
  const COMMIT = '7'.repeat(40);
  const cms = (...signatures) => signedData(signatures.map((one) => signerInfo(one)));
  const pem = (signature) => `-----BEGIN CMS-----\n${cms(signature).toString('base64')}\n-----END CMS-----\n`;
  const digest = (kind, bytes) => ({ kind, bytes: bytes.length, sha256: hash('sha256', bytes, 'base64url') });
  const RELEASE = jar(cms(OURS), 'store');
  let cli: CommandLine;
  const find = (option, content, ...more) => {
    writeFileSync(cli.path('app'), content);
    return cli.run(['audit', 'find', '--directory', 'log', option, 'app', ...more]);
  };

  beforeAll(async () => {
    cli = await CommandLine.start();
    mkdirSync(cli.path('log'));
    const log = await new AuditLogFixture().open({ storage: new FileStorage(cli.path('log')) });
    const votes = [];
    for (const approver of ['alice', 'bob']) {
      const vote = draftOf(approver, {
        kind: 'approval',
        operation: 'Approvals.Approve',
        detail: { approver },
      });
      votes.push((await log.append(vote)).leafIndex);
    }
    const use = (signature, cited) =>
      draftOf('ci', {
        performed: 'yes',
        rule: 'releases',
        output: digest('signature', signature),
        inputs: { approval: { id: 'A1', votes: cited } },
        attested: { evidence: [{ kind: 'oidc', issuer: 'github', sub: 'job', claims: { sha: COMMIT } }] },
      });
    await log.append(use(OURS, votes));
    const whole = {
      performed: 'yes',
      input: digest('message', RELEASE),
      output: digest('signature', 'other'),
    };
    await log.append(draftOf('publisher', whole));
    await log.append(use(OURS, votes));
    await log.append(use(UNREAD, [999]));
    await log.close();
  });
  afterAll(() => cli.stop());

  const FORMATS = [
    ['jarsigner -verify', (signature) => jar(cms(signature))],
    ['apksigner verify', (signature) => apk({ 1896449818: signature })],
    ['osslsigncode verify', (signature) => exe(cms(signature))],
    ['openssl cms -verify -binary -inform DER', cms],
    ['openssl cms -verify -binary -inform PEM', pem],
    ['rpmkeys --checksig', rpm],
  ] as const;

  it.each(FORMATS)('names its origin, and leaves the content to `%s`', async (command, signed) => {
    const story = `by: +\\S+/ci.*rule: +releases.*approved by: +alice, bob.*commit: +${COMMIT}.*\n  ${command}[^\n]* app`;
    const isDetached = command.startsWith('openssl');
    const label = isDetached ? 'made here \\(content not checked\\)' : 'SIGNATURE ONLY';
    expect(await find('--signature', signed(OURS))).toMatchObject({
      code: isDetached ? 0 : 5,
      out: expect.stringMatching(new RegExp(`^app: ${label}.*${story}`, 's')),
    });
    expect(await find('--file', signed(OURS))).toMatchObject({
      code: 5,
      out: expect.stringMatching(new RegExp(`^app: SIGNATURE ONLY.*${story}`, 's')),
    });
  });

  it.each(FORMATS)('is NOT FOUND only if it is readable (%s)', async (_, signed) => {
    for (const option of ['--signature', '--file']) {
      expect(await find(option, signed(FOREIGN))).toMatchObject({ code: 4, out: 'app: NOT FOUND\n' });
      expect(await find(option, signed(OURS).slice(0, -30))).toMatchObject({
        code: 5,
        out: 'app: INCONCLUSIVE\n',
      });
    }
  });

  it('names only the signer of the whole file if its own digest was signed', async () => {
    const { code, out } = await find('--file', RELEASE);
    expect([code, out.split('\n')[0], out.match(/^by: .*/gm).length]).toEqual([0, 'app: made here', 1]);
    expect(out).not.toContain('not checked');
  });

  it('is an ordinary file if it has no signature', async () => {
    expect(await find('--file', zip({ a: OURS }))).toMatchObject({ code: 4 });
    expect(await find('--signature', zip({ a: OURS }))).toMatchObject({
      code: 5,
      err: expect.stringContaining('without a signature'),
    });
  });

  it('gives each signer a verdict, and does not pass over an unreadable one', async () => {
    expect(await find('--signature', cms(OURS, FOREIGN))).toMatchObject({
      code: 4,
      out: expect.stringMatching(/made here.*signature 1.*alice, bob +7{40}.*NOT FOUND +app, signature 2/s),
    });
    expect(await find('--file', cms(FOREIGN, OURS))).toMatchObject({ code: 5 });
    expect(await find('--signature', exe(cms(OURS), FOREIGN))).toMatchObject({ code: 5 });
    expect(await find('--signature', pem(OURS) + rootCertificates[0])).toMatchObject({ code: 4 });
  });

  it('says in JSON and CSV that the content was not checked', async () => {
    const { findings } = JSON.parse((await find('--signature', rpm(OURS), '--json')).out);
    expect(findings).toMatchObject([
      {
        verdict: 'signature-only',
        uncheckedContent: { verifyWith: "rpmkeys --checksig --verbose --define '_pkgverify_level all' app" },
        attributions: [{ approvers: ['alice', 'bob'], commits: [{ commit: COMMIT, issuer: 'github' }] }],
      },
    ]);
    expect((await find('--signature', rpm(OURS), '--format', 'csv')).out).toMatch(
      /failed,approvers,commit,content\s+(signature-only,app,.*,not checked\s+){2}$/,
    );
  });

  it('does not hide a vote that cannot be read', async () => {
    expect((await find('--signature', rpm(UNREAD))).out).toContain('unknown (you cannot read entry 999)');
  });

  it('is read above the limit of a signature file, and from standard input', async () => {
    const stdin = zip({ 'META-INF/A.EC': cms(OURS), large: Buffer.alloc(5 << 20) }, 'store');
    const piped = (option) => cli.run(['audit', 'find', '--directory', 'log', option, '-'], { stdin });
    expect(await find('--signature', stdin)).toMatchObject({ code: 5 });
    expect(await piped('--signature')).toMatchObject({
      code: 5,
      out: expect.stringContaining('SIGNATURE ONLY'),
    });
    expect(await piped('--file')).toMatchObject({ code: 5, out: expect.stringContaining('SIGNATURE ONLY') });
    expect(await find('--signature', Buffer.alloc(5 << 20))).toMatchObject({ code: 2 });
  });

  it('points from a JWT given as --file to --signature, which checks the content', async () => {
    expect(await find('--file', `e30.e30.${OURS.toString('base64url')}`)).toMatchObject({
      code: 5,
      out: expect.stringContaining('lastmile audit find --signature app'),
    });
  });

  it('is not NOT FOUND over an accepted gap, unless --since avoids the gap', async () => {
    const interval = { since: '2020-01-01T00:00:00.000Z', until: '2020-02-01T00:00:00.000Z' };
    const accepted = { ...interval, origin: 'a', by: 'admin', at: interval.until, leaf: 2, reason: 'disk' };
    const start = { origin: 'a', losses: [{ leaf: 1, ...interval }], acceptedGaps: [accepted] };
    const [entry] = JSON.parse((await find('--signature', rpm(UNREAD), '--json')).out).findings[0].entries;
    const run = (signature, ...more) => {
      const entries =
        signature === UNREAD ? [{ leafIndex: entry.leaf, entry: Buffer.from(JSON.stringify(entry)) }] : [];
      cli.broker.answers.set('Query', ({ filter }) => ({
        origin: 'a',
        start,
        total: entries.length,
        entries: JSON.stringify(filter).includes(entry.output.sha256) ? entries : [],
      }));
      writeFileSync(cli.path('app'), cms(signature));
      return cli.run(['audit', 'find', '--signature', 'app', ...more]);
    };
    expect(await run(UNREAD)).toMatchObject({ code: 0, err: expect.stringMatching(/note: .*accepted/) });
    const missed = await run(FOREIGN);
    expect(missed).toMatchObject({ code: 5, out: 'app: INCONCLUSIVE\n' });
    expect(await run(FOREIGN, '--since', /--since ([\w:.-]+)/.exec(missed.err)[1])).toMatchObject({
      code: 4,
      err: expect.stringContaining('by this broker since 2020-02-01'),
    });
  });
});
