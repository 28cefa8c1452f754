import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { AuditLogFixture } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { checkLogFormat, claimCompressedFormat, claimLogFormat, isLogCompressed } from './log-format.ts';

const directory = mkdtempSync(join(tmpdir(), 'lastmile-format-'));
const file = join(directory, 'format');
afterAll(() => rmSync(directory, { recursive: true }));

it('adopts an audit log written by an older version', async () => {
  writeFileSync(file, 'lastmile 0.0.1\nentries 1\nkinds log\n');
  expect(await checkLogFormat(directory)).toBe(false);
  await claimLogFormat(directory);
  expect(await checkLogFormat(directory)).toBe(true);
});

it('rejects an audit log whose format file lists a kind of freeze that this release does not know', async () => {
  await claimLogFormat(directory);
  writeFileSync(file, readFileSync(file, 'utf8').replace(' freeze:rule', ' freeze:omen'));
  await expect(checkLogFormat(directory)).rejects.toThrow('entries of kind freeze:omen');
});

it.each([
  ['lastmile 7.0.0\nentries 2\nkinds log\n', 'written by Lastmile 7.0.0, with entries of version 2'],
  ['lastmile 7.0.0\nentries 1\nkinds log omen\n', 'written by Lastmile 7.0.0, with entries of kind omen'],
  ['', 'does not say which format'],
])(
  'rejects an audit log whose format version file contains %j, and leaves that file unchanged',
  async (text, why) => {
    writeFileSync(file, text);
    await expect(claimLogFormat(directory)).rejects.toThrow(why);
    expect(readFileSync(file, 'utf8')).toBe(text);
  },
);

it('a compressed audit log is still recorded as compressed after a newer release updates its format file', async () => {
  writeFileSync(file, 'lastmile 0.0.1\nentries 1\nkinds log zstd-compressed\n');
  await claimLogFormat(directory);
  expect([await checkLogFormat(directory), await isLogCompressed(directory)]).toEqual([true, true]);
});

it('records that the log is compressed', async () => {
  rmSync(file, { force: true });
  await claimLogFormat(directory);
  expect(await isLogCompressed(directory)).toBe(false);
  await claimCompressedFormat(directory);
  expect(await isLogCompressed(directory)).toBe(true);
});

it('after an upgrade, refuses to write to an audit log that is shorter than the old broker reported', async () => {
  const fixture = new AuditLogFixture();
  const old = await fixture.open();
  await old.close();
  expect((await fixture.open({ handedOverSize: old.size + 1 })).failure?.reason).toBe('AUDIT_INCONSISTENT');
  expect((await fixture.open({ handedOverSize: old.size })).size).toBe(old.size + 1);
  await fixture.close();
});

it('closing the audit log deletes its completed write-ahead file, so the next broker need not read it', async () => {
  const fixture = new AuditLogFixture();
  const log = await fixture.open();
  const [first] = await fixture.storage.list('segments');
  log.endSegment();
  await log.close();
  expect(await fixture.storage.list('segments')).toEqual([expect.not.stringContaining(first!)]);
  await fixture.close();
});
