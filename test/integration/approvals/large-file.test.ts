import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { PAYMENTS, workload } from '../../fakes/instance/instance-clients.ts';
import { startTreasury } from './treasury.ts';

const RULES = `
  - id: archive-writes
    workloads: ["${PAYMENTS}"]
    keys: ["archive/box"]
    operations: [generate-data-key]
    quorum: { approvals: 1, of: treasury, within: 15m, methods: [jws], covers: rule, uses: 1 }
  - id: archive-reads
    workloads: ["${PAYMENTS}"]
    keys: ["archive/box"]
    operations: [decrypt]
`;
const CONTENT = 'x'.repeat(100_000);
const ENCRYPT = 'encrypt archive/box large --out sealed --request-id 0123456789abcdef --as payments';

it('encrypts a large file once for each approval, when the command is repeated or waits', async () => {
  const { instance } = await startTreasury(async (at) => appendFileSync(join(at, 'policy.yaml'), RULES));
  onTestFinished(() => instance.stop());
  const { directory } = instance;
  const run = (line: string) => typeIn(directory, line.split(' '), '', { LASTMILE_INSTANCE: directory });
  await using client = await workload(instance, 'payments');
  const approve = async () => {
    const open = async () => (await client.listApprovals()).filter(({ state }) => state === 'open');
    await vi.waitFor(async () => expect(await open()).toHaveLength(1), { timeout: 30_000 });
    const [{ id }] = await open();
    const vote = await run(`approvals approve ${id} --yes --jws-key approvers/bob.pem --as bob`);
    expect(vote.code, vote.err).toBe(0);
  };
  await run('keys create archive/box --purpose encrypt --algorithm A256GCM');
  writeFileSync(join(directory, 'large'), CONTENT);

  expect((await run(ENCRYPT)).err).toContain('APPROVAL_REQUIRED');
  await approve();
  expect(await run(ENCRYPT)).toMatchObject({ code: 0 });
  const waiting = run(`${ENCRYPT} --wait-for-approval 1m`);
  await approve();
  expect(await waiting).toMatchObject({ code: 0, err: expect.stringContaining('waiting for the approval') });
  expect((await run('decrypt archive/box sealed --as payments')).out).toBe(CONTENT);
});
