import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { AuditLogFixture, draftOf, ORIGIN } from '../../../../../test/fakes/audit/audit-log-fixture.ts';
import { makeLogSigner } from '../../../../../test/fakes/audit/log-signer.ts';
import { typeIn } from '../../../../../test/fakes/commands/terminal.ts';
import { FileStorage } from '../../../../audit/write/file-storage.ts';
import { oldEntries } from '../../../../server/backup/old-log.ts';
import { withReceipt } from '../storage/external-entry.ts';

const OTHER = 'log.example.org/broker-2';
const directory = mkdtempSync(join(tmpdir(), 'lastmile-ocsf-'));
const type = (line: string) => typeIn(directory, line.split(' '));
const eventsIn = (out: string) =>
  out
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
const EXPORT = 'audit query --directory one --all --oldest-first --format ocsf';
let exported: string;

beforeAll(async () => {
  for (const [name, origin] of Object.entries({ one: ORIGIN, two: OTHER })) {
    mkdirSync(join(directory, name));
    const storage = new FileStorage(join(directory, name));
    const log = await new AuditLogFixture().open({ storage, origin, signer: makeLogSigner(origin) });
    await log.append(draftOf(name, { key: 'é😀' }));
    await log.close();
  }
  exported = (await type(EXPORT)).out;
  writeFileSync(join(directory, 'events'), exported);
});
afterAll(() => rmSync(directory, { recursive: true }));

it('`audit query --format ocsf` names the log of each event, for one copy and for several', async () => {
  const placeOf = ({ metadata, actor }) => `${metadata.log_name} ${metadata.sequence} ${actor.user.uid}`;
  const first = `${ORIGIN} 1 spiffe://example.org/one`;
  expect(eventsIn(exported).map(placeOf)).toContain(first);
  const { out } = await type(`${EXPORT} --also ./two --kind key-use`);
  expect(eventsIn(out).map(placeOf).sort()).toEqual([first, `${OTHER} 1 spiffe://example.org/two`]);
});

it('counts have no OCSF form', async () => {
  expect(await type('audit query --directory one --count --format ocsf')).toMatchObject({
    code: 2,
    err: expect.stringContaining('not to counts'),
  });
});

it('a restore reads the entries in OCSF events, and refuses a changed one', async () => {
  const [first, ...later] = eventsIn(exported).map((event) => event.raw_data);
  const recovered = { lastEntry: Buffer.from(first), published: { edge: { size: 0 } }, batches: [] };
  const read = (text: string) => {
    const lines = join(directory, 'lines');
    writeFileSync(lines, text);
    return Array.fromAsync(oldEntries({ origin: ORIGIN, recovered, lines }), ({ bytes }) => `${bytes}`);
  };
  expect(later).not.toEqual([]);
  expect(await read(`null\n{"half\n${exported}`)).toEqual(later);
  await expect(read(exported.replaceAll('org/one', 'org/two'))).rejects.toThrow('leaf hash in line 2');
  await expect(read(exported.replace('"raw_data":"{', '"raw_data":"'))).rejects.toThrow(
    'leaf hash in line 1',
  );
});

it('verifiers refuse OCSF events as a usage error, not as a forgery', async () => {
  const verified = await type(`audit verify events --verifier-key ${makeLogSigner(ORIGIN).verifierKey}`);
  expect(verified).toMatchObject({ code: 2, err: expect.stringContaining('is not an audit bundle') });
  await expect(withReceipt({ cwd: directory }, undefined, 'events', 0)).rejects.toThrow('is an OCSF event');
});
