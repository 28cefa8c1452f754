// @module-tag heavy

import { hash } from 'node:crypto';
import { once } from 'node:events';
import { cpSync, mkdirSync, readdirSync, readlinkSync, writeFileSync } from 'node:fs';
import { request } from 'node:http';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import {
  ciphertextOf,
  decryption,
  envelopeOf,
  recordsOf,
  rewrap,
  sealing,
} from '../../../test/fakes/audit/ciphertext-entries.ts';
import { CommandLine } from '../../../test/fakes/commands/command-line.ts';
import { exe, rpm, signedData, signerInfo, zip } from '../../../test/fakes/releases/signed-files.ts';
import { History } from '../../audit/history/history.ts';
import { FileStorage } from '../../audit/write/file-storage.ts';
import { failureReportOf } from '../../cli/shared/failure.ts';
import { KEPT_ROWS, serveConsole } from '../server.ts';

const [OURS, FOREIGN] = [1, 2].map((fill) => Buffer.alloc(256, fill));
const LARGE = Buffer.alloc(5 << 20, 7);
const SIGNED = Buffer.alloc(5 << 20, 8);
const cms = (signature) => signedData([signerInfo(signature)]);
const largeJar = (signature) => zip({ a: LARGE, 'META-INF/A.RSA': cms(signature), b: LARGE }, 'store');
const digest = (kind, bytes) => ({ kind, bytes: bytes.length, sha256: hash('sha256', bytes, 'base64url') });
const row = (name) => envelopeOf(ciphertextOf(name));
const bugs = [];
let cli: CommandLine;
let log: Awaited<ReturnType<AuditLogFixture['open']>>;
let server: Awaited<ReturnType<typeof serveConsole>>;
let base: string;
let cookie: string;

beforeAll(async () => {
  cli = await CommandLine.start();
  for (const name of ['log', 'spool']) mkdirSync(cli.path(name));
  const fixture = new AuditLogFixture();
  const storage = () => ({ storage: new FileStorage(cli.path('log')) });
  log = await fixture.open(storage());
  const votes = [];
  for (const approver of ['alice', 'bob']) {
    const vote = draftOf(approver, {
      kind: 'approval',
      operation: 'Approvals.Approve',
      detail: { approver },
    });
    votes.push((await log.append(vote)).leafIndex);
  }
  const approved = { performed: 'yes', inputs: { approval: { id: 'A1', votes } } };
  for (const draft of [
    draftOf('ci', { ...approved, output: digest('signature', OURS) }),
    draftOf('ci', { ...approved, input: digest('message', SIGNED), output: digest('signature', 'a') }),
    draftOf('mirror', {
      performed: 'yes',
      input: digest('message', SIGNED),
      output: digest('signature', 'b'),
    }),
    sealing('shop', ciphertextOf('read')),
    sealing('shop', ciphertextOf('unread')),
    decryption('thief', ciphertextOf('read'), approved),
    rewrap('job', ciphertextOf('read'), ciphertextOf('read 2')),
  ])
    await log.append(draft);
  await log.close();
  cpSync(cli.path('log'), cli.path('copy'), { recursive: true });
  log = await fixture.open(storage());
  const history = new History([{ origin: '', log: log.reader.queries({}) }]);
  const backend = {
    withClient: (use) => use({ admin: async () => ({ tokens: [] }) }, history),
    failureOf: failureReportOf,
    commandOptions: {},
  };
  server = await serveConsole(backend, 0, (error) => bugs.push(error));
  const { headers } = await fetch(server.address, { redirect: 'manual' });
  base = new URL(headers.get('location'), server.address).href;
  cookie = headers.get('set-cookie').split(';')[0];
});
afterAll(async () => {
  await server[Symbol.asyncDispose]();
  await log.close();
  await cli.stop();
  expect(bugs).toEqual([]);
});

const HEADERS = () => ({ cookie, 'content-type': 'application/octet-stream' });
const post = (body, headers = HEADERS()) =>
  fetch(`${base}find?name=app`, { method: 'POST', headers, body, redirect: 'manual' });

async function pageAt(location: string): Promise<string> {
  const page = await (await fetch(new URL(location, base), { headers: { cookie } })).text();
  return /<main.*<\/main>/s
    .exec(page)[0]
    .replaceAll('<wbr>', '')
    .replaceAll(/<[^>]+>/g, ' ');
}

const drop = async (body) => pageAt((await post(body)).headers.get('location'));

it.each([
  ['a large signed JAR', () => largeJar(OURS), 'Signature only', /ci.*Approved by +alice, bob/s],
  ["another signer's large JAR", () => largeJar(FOREIGN), 'Not found', /no record/],
  ['a large unsigned file', () => LARGE, 'Not found', /no record/],
  ['an empty file', () => Buffer.alloc(0), 'Not found', /no record/],
  ['a large file with two signers', () => SIGNED, 'Made here', /ci.*alice, bob.*mirror.*nobody/s],
  ['an rpm package', () => rpm(OURS), 'Signature only', /rpmkeys.*alice, bob/s],
  ['a Windows program', () => exe(cms(OURS)), 'Signature only', /osslsigncode.*alice, bob/s],
  ['a damaged JAR', () => largeJar(OURS).subarray(0, -30), 'Inconclusive', /could not all be read/],
  ['a rewrapped row', () => row('read 2'), 'Opened once', /thief.*alice, bob.*Sealed by.*shop/s],
  ['an unopened row', () => row('unread'), 'Not opened', /Sealed by/],
  [
    'records',
    () => recordsOf(row('unread'), row('read 2')),
    'Of 2 values: 1 opened, 1 not opened',
    /id 1 +opened.*id 0/s,
  ],
])('gives %s the verdict of `audit find --file`', async (_, content, verdict, details) => {
  writeFileSync(cli.path('app'), content());
  const { out } = await cli.run('audit find --directory copy --file app'.split(' '));
  expect(out.split('\n')[0].toLowerCase()).toContain(verdict.toLowerCase());
  const page = await drop(content());
  expect(page).toContain(verdict);
  expect(page).toMatch(details);
  expect(page.includes('This answer is incomplete')).toBe(verdict === 'Inconclusive');
});

it.each([
  ['a signed file', () => SIGNED, true],
  ['a signature', () => OURS, true],
  ['a script that quotes a signature', () => `sh ./evil\n${OURS.toBase64()}\n`, false],
  ['a file that starts like an unopened row', () => Buffer.concat([row('unread'), LARGE]), false],
  ['unopened records', () => recordsOf(row('unread')), false],
])('is green only if the broker made or signed the whole file: %s', async (_, content, isGreen) => {
  const location = (await post(content())).headers.get('location');
  const page = await (await fetch(new URL(location, base), { headers: { cookie } })).text();
  expect(page.includes('class="notice good"')).toBe(isGreen);
});

it('forgets an earlier upload instead of keeping many large ones', async () => {
  const records = '{"id":1,"ciphertext":"00"}\n'.repeat(KEPT_ROWS / 2);
  const location = (await post(records)).headers.get('location');
  await post(records);
  expect(await pageAt(location)).toContain('no longer has that file');
});

it('answers an upload with a redirect to a page that can be loaded again', async () => {
  const reply = await post(rpm(OURS));
  const location = reply.headers.get('location');
  expect([reply.status, location]).toEqual([303, expect.stringMatching(/\/find\?upload=\w+$/)]);
  await drop(LARGE.subarray(0, 10));
  for (let i = 0; i < 2; i++) expect(await pageAt(location)).toContain('alice, bob');
  expect(await pageAt('find?upload=forgotten')).toContain('no longer has that file');
});

it("refuses a form's encoding, which would be searched for instead of the file", async () => {
  const form = new FormData();
  form.append('file', new Blob([SIGNED.subarray(0, 10)]), 'app');
  expect((await post(form, { cookie })).status).toBe(400);
});

it('spools an upload to a file without a name, and frees it when the upload is aborted or ends', async ({
  onTestFinished,
}) => {
  vi.stubEnv('TMPDIR', cli.path('spool'));
  onTestFinished(() => void vi.unstubAllEnvs());
  const targetOf = (fd) => {
    try {
      return readlinkSync(`/proc/self/fd/${fd}`);
    } catch {
      return '';
    }
  };
  const spools = () =>
    readdirSync('/proc/self/fd')
      .map(targetOf)
      .filter((path) => path.includes('lastmile-upload'));
  const upload = request(`${base}find?name=app`, { method: 'POST', headers: HEADERS(), agent: false });
  upload.write(LARGE);
  await expect.poll(spools, { timeout: 30_000 }).toEqual([expect.stringMatching(/spool\/.* \(deleted\)$/)]);
  await Promise.all([once(upload, 'error'), upload.destroy()]);
  await expect.poll(spools, { timeout: 30_000 }).toEqual([]);
  await drop(LARGE);
  expect([spools(), readdirSync(cli.path('spool'))]).toEqual([[], []]);
});

it('says so if the upload cannot be stored', async ({ onTestFinished }) => {
  vi.stubEnv('TMPDIR', cli.path('missing'));
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(await drop(LARGE)).toMatch(/not searched for.*could not be stored.*TMPDIR/s);
});
