import { execFileSync } from 'node:child_process';
import { constants } from 'node:fs';
import { mkdtemp, readdir, readFile, readlink, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { canMount } from '../../../test/fakes/system/mounting.ts';
import { FileStorage } from './file-storage.ts';

let directory: string;
let storage: FileStorage;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'lastmile-storage-'));
  storage = new FileStorage(directory);
});
afterEach(() => rm(directory, { recursive: true }));

/** Returns this process's open flags for the file, from proc(5). */
async function openFlags(name: string): Promise<number> {
  for (const fd of await readdir('/proc/self/fd')) {
    // One descriptor belongs to the listing itself and is already closed.
    const target = await readlink(`/proc/self/fd/${fd}`).catch((error: NodeJS.ErrnoException) => error.code);
    if (target !== join(directory, name)) continue;
    const info = await readFile(`/proc/self/fdinfo/${fd}`, 'utf8');
    return Number.parseInt(/^flags:\s+(\d+)$/m.exec(info)![1]!, 8);
  }
  throw new Error(`${name} is not open`);
}

describe.each(['create', 'createDurable'] as const)('an audit log file opened with FileStorage.%s', (how) => {
  it('creates a file with mode 0600 and appends to it', async () => {
    const file = await storage[how]('one');
    await file.append(Buffer.from('first '));
    await file.append(Buffer.from('second'));
    await file.close();
    expect(Buffer.from(await storage.read('one')).toString()).toBe('first second');
    expect((await stat(join(directory, 'one'))).mode & 0o777).toBe(0o600);
  });

  it('rejects an existing file name', async () => {
    await (await storage[how]('one')).close();
    await expect(storage[how]('one')).rejects.toMatchObject({ reason: 'exists' });
  });
});

describe.runIf(process.platform === 'linux')('an audit log file opened for synchronous writes', () => {
  it('is opened with O_DSYNC so that each write reaches the disk, unlike a buffered file', async () => {
    const files = [await storage.createDurable('durable'), await storage.create('buffered')];
    expect((await openFlags('durable')) & constants.O_DSYNC).toBe(constants.O_DSYNC);
    expect((await openFlags('buffered')) & constants.O_DSYNC).toBe(0);
    for (const file of files) await file.close();
  });

  it('a new audit file is preallocated with zeros, and truncated to its written length on close', async () => {
    const file = await storage.createDurable('one');
    await file.append(Buffer.from('first '));
    const { size, blocks } = await stat(join(directory, 'one'));
    expect(size).toBeGreaterThan(100_000);
    // The zeros must be allocated: a sparse hole would need allocation on write.
    expect(blocks * 512).toBeGreaterThanOrEqual(size);
    await file.append(Buffer.from('second'));
    const read = Buffer.from(await storage.read('one'));
    expect(read.subarray(0, 12).toString()).toBe('first second');
    expect(read.subarray(12).every((byte) => byte === 0)).toBe(true);
    await file.close();
    expect((await stat(join(directory, 'one'))).size).toBe(12);
  });

  it('accepts repeated appends larger than the preallocated space', async () => {
    const file = await storage.createDurable('one');
    const written: Buffer[] = [];
    for (const [i, bytes] of [10, 3_000_000, 500_000, 700_000, 1, 1 << 20].entries()) {
      written.push(Buffer.alloc(bytes, i + 1));
      await file.append(written[i]!);
      const so = Buffer.concat(written);
      const read = Buffer.from(await storage.read('one'));
      expect(read.subarray(0, so.length).equals(so)).toBe(true);
      expect(read.subarray(so.length).every((byte) => byte === 0)).toBe(true);
    }
    await file.close();
    expect(Buffer.concat(written).equals(Buffer.from(await storage.read('one')))).toBe(true);
  });
});

describe.runIf(process.platform === 'linux')('appending to an audit log file on a nearly full disk', () => {
  it.skipIf(!canMount())(
    'keeps appending without preallocation until the disk is full (needs mount privileges)',
    async () => {
      execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=64k,mode=0700', 'lastmile-test', directory]);
      try {
        const file = await storage.createDurable('one');
        await file.append(Buffer.from('first '));
        await file.append(Buffer.alloc(60_000, 1));
        await expect(file.append(Buffer.alloc(10_000, 2))).rejects.toMatchObject({ reason: 'no-space' });
        const read = Buffer.from(await storage.read('one'));
        expect(
          read.subarray(0, 60_006).equals(Buffer.concat([Buffer.from('first '), Buffer.alloc(60_000, 1)])),
        ).toBe(true);
        // A failed append leaves its partial bytes for the reader to handle.
        await file.close();
        expect((await stat(join(directory, 'one'))).size).toBeGreaterThan(60_006);
      } finally {
        execFileSync('umount', [directory]);
      }
    },
  );
});
