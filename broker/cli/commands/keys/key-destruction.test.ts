import { afterEach, beforeEach, expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';

let shell: CommandLine;
beforeEach(async () => {
  shell = await CommandLine.start();
});
afterEach(() => shell.stop());

it('`keys outstanding` lists ciphertext counts by workload and suggests re-encrypting them', async () => {
  const of = { workload: 'spiffe://example.org/api', ciphertexts: 12, lastAt: '2026-12-01T00:00:00.000Z' };
  shell.answers('GetOutstanding', { total: 12, workloads: [of], unseen: 'it was used elsewhere before' });
  const { out } = await shell.run(['keys', 'outstanding', 'app/box@1']);
  expect(shell.seen).toMatchObject({ key: 'app/box', version: 1 });
  expect(out).toMatch(
    /\nspiffe:\/\/example.org\/api +12 +2026-12-01T00:00:00.000Z\n12 in total; .*re-encrypt/,
  );
  expect(out).toContain('There may be more: it was used elsewhere before.\n');
  shell.answers('GetOutstanding', { total: 12, workloads: [{ ...of, workload: '' }] });
  expect((await shell.run(['keys', 'outstanding', 'app/box@1'])).out).toContain('not included: names of');
  shell.answers('GetOutstanding', { total: 0 });
  expect((await shell.run(['keys', 'outstanding', 'app/box@1'])).out).toMatch(
    /^0 in total, if .* stored\. Lastmile cannot know/,
  );
});

it('`keys destroy` prints the deadline for cancelling, and accepts --abandon (allow data loss) only for a single key version', async () => {
  shell.answers('DestroyKeyVersion', { version: { destroyAt: '2026-12-29T08:00:00.000Z' } });
  const destroy = ['keys', 'destroy', '--reason', 'old'];
  const { out } = await shell.run([...destroy, 'app/box@1', 'app/box@2']);
  expect(out).toMatch(
    /^app\/box@1 is disabled, and will be destroyed .* after 2026-12-29T08.*keys resume app\/box@1 /,
  );
  expect(shell.seen).toMatchObject({ key: 'app/box', version: 2, reason: 'old', abandon: 0 });
  expect((await shell.run([...destroy, 'app/box@1', 'app/box@2', '--abandon', '3'])).code).toBe(2);
  expect((await shell.run([...destroy, 'app/box@1', '--abandon', '3'])).code).toBe(0);
  expect(shell.seen).toMatchObject({ version: 1, abandon: 3 });
  shell.answers('ResumeKeyVersion', { version: { state: 'compromised' } });
  expect((await shell.run(['keys', 'resume', 'app/box@1', '--reason', 'needed'])).out).toMatch(
    /^app\/box@1 will not be destroyed, and remains compromised/,
  );
});

it('`keys outstanding` shows the last read, and exits 5 if a gap can hide a later one', async () => {
  const lastRead = { at: '2026-12-01T00:00:00.000Z', workload: 'api', stopsDestruction: true };
  shell.answers('GetOutstanding', { total: 2, lastRead, readGaps: ['pruned'] });
  expect(await shell.run(['keys', 'outstanding', 'app/box@1'])).toMatchObject({
    code: 5,
    out: expect.stringContaining(`Last read at ${lastRead.at} by api, after`),
    err: expect.stringContaining(
      "keys destroy app/box@1 --abandon 2 --despite-gaps --accept-reads --reason '…'",
    ),
  });
});

it('`keys min-decrypt-version` prints the last step after a theft, and no command that undoes it', async () => {
  const exposed = [{ version: 1, state: 'compromised-decrypts' }];
  const recovery = { key: 'app/box', exposed, safeVersion: 2, minDecryptVersion: 2 };
  shell.answers('RaiseMinDecryptVersion', { previous: 1, versionsBelow: [1] });
  shell.answers('GetOutstanding', { total: 1, workloads: [{ workload: 'api', ciphertexts: 1 }], recovery });
  const { out } = await shell.run(['keys', 'min-decrypt-version', 'app/box@2', '--reason', 'theft']);
  expect(out.match(/lastmile .*/g)).toEqual(['lastmile keys compromise app/box@1 --reason theft']);
});
