// Uses real files, because these faults depend on an open file outliving its name.

import { cpSync, existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import type { AuditLogOptions } from '../../../broker/audit/options.ts';
import { lockDirectory } from '../../../broker/audit/write/directory-lock.ts';
import { FileStorage } from '../../../broker/audit/write/file-storage.ts';
import { AuditLogFixture, draftOf } from '../../fakes/audit/audit-log-fixture.ts';

const INCONSISTENT = { reason: 'AUDIT_INCONSISTENT' };
const recursive = { recursive: true };

/** A running log, and a copy of it from one publication ago. */
async function running() {
  const root = mkdtempSync(join(tmpdir(), 'lastmile-disturbed-'));
  const [directory, older] = [join(root, 'log'), join(root, 'older')];
  mkdirSync(directory);
  const fixture = new AuditLogFixture();
  onTestFinished(() => fixture.close().finally(() => rmSync(root, recursive)));
  const open = (more?: Partial<AuditLogOptions>) =>
    fixture.open({ storage: new FileStorage(directory), ...more });
  const halted = Promise.withResolvers<Uint8Array>();
  const log = await open({ onHalted: async (_, rescued) => halted.resolve(rescued) });
  await log.publish();
  cpSync(directory, older, recursive);
  await log.append(draftOf('a'));
  await log.publish();
  return { fixture, directory, older, open, log, halted: halted.promise };
}

function replace(directory: string, by: string): void {
  rmSync(directory, recursive);
  cpSync(by, directory, recursive);
}

describe.each<[string, (directory: string, older: string) => void, RegExp]>([
  ['deleted', (directory) => rmSync(directory, recursive), /deleted or replaced/],
  [
    'stripped of its tiles',
    (directory) => rmSync(join(directory, 'tile'), recursive),
    /entries were deleted/,
  ],
  ['replaced by an older copy', replace, /deleted or replaced/],
  [
    'given an older tree head',
    (directory, older) => cpSync(join(older, 'treehead'), join(directory, 'treehead')),
    /has 1 entries, 2 were published/,
  ],
  [
    'replaced by an up-to-date copy',
    (directory) => {
      cpSync(directory, `${directory}.now`, recursive);
      replace(directory, `${directory}.now`);
    },
    /another file/,
  ],
])("the audit log's response when its directory is %s while the log is open", (_, disturb, finding) => {
  it('an idle audit log detects tampering with its directory within one checkpoint interval, and refuses new entries', async () => {
    const { fixture, directory, older, log, halted } = await running();
    disturb(directory, older);
    fixture.clock.advance(1000);
    await halted;
    expect(log.failure?.message).toMatch(finding);
    await expect(log.append(draftOf('a'))).rejects.toMatchObject(INCONSISTENT);
  });

  it('the audit log publishes no more entries and signs no more checkpoints after its directory is tampered with', async () => {
    const { fixture, directory, older, log } = await running();
    await log.append(draftOf('a'));
    disturb(directory, older);
    await expect(log.publish()).rejects.toMatchObject(INCONSISTENT);
    expect(existsSync(join(directory, 'tile/entries/000.p/3'))).toBe(false);
    expect(fixture.signer.signed).toHaveLength(2);
  });

  it('appending an audit entry fails if it needs a new file in a log directory that was tampered with while in use', async () => {
    const { directory, older, log } = await running();
    disturb(directory, older);
    log.endSegment();
    await expect(log.append(draftOf('a'))).rejects.toMatchObject(INCONSISTENT);
  });
});

it('a restart recovers entries acknowledged after the log directory was deleted, but rejects an outdated copy of the directory', async () => {
  const { directory, older, open, log, halted } = await running();
  cpSync(directory, `${directory}.now`, recursive);
  rmSync(directory, recursive);
  const { leafIndex } = await log.append(draftOf('late'));
  await expect(log.publish()).rejects.toMatchObject(INCONSISTENT);
  const rescued = await halted;

  renameSync(older, directory);
  expect((await open({ rescued })).failure).toMatchObject(INCONSISTENT);

  replace(directory, `${directory}.now`);
  const again = await open({ rescued });
  await again.publish();
  expect(String(await again.reader.getEntry(leafIndex))).toContain('example.org/late');
});

describe('two writers', () => {
  it('only one writer can lock the directory', async () => {
    const { directory } = await running();
    {
      using _first = lockDirectory(directory);
      expect(() => lockDirectory(directory)).toThrow(/another broker writes/);
    }
    using _next = lockDirectory(directory);
  });

  it('if locking fails, both writers halt without signing conflicting checkpoints, and conflicting entries block a restart', async () => {
    const { fixture, open, log: first, halted } = await running();
    const second = await open();
    await first.append(draftOf('first'));
    await second.publish();
    await expect(first.publish()).rejects.toThrow(/another process writes/);
    await second.append(draftOf('second'));
    await expect(second.publish()).rejects.toThrow(/another process writes/);
    expect(fixture.signer.signed.map((text) => text.split('\n')[1])).toEqual(['1', '2', '3']);
    expect((await open({ rescued: await halted })).failure?.message).toMatch(
      /entry 2 differs from the acknowledged entry/,
    );
  });
});
