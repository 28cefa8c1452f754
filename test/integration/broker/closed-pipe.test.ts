import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { describe, expect, it, onTestFinished } from 'vitest';
import { MAIN, startInstance } from '../../fakes/instance/instance.ts';
import { workload } from '../../fakes/instance/instance-clients.ts';

const main = fileURLToPath(new URL('../../../broker/main.ts', import.meta.url));

describe('a command whose stdout is closed', () => {
  it.each([['init', '--help'], ['--help'], ['no-such-command']])(
    'exits without an EPIPE error: %s',
    async (...argv) => {
      const child = spawn(process.execPath, [main, ...argv], { stdio: ['ignore', 'pipe', 'pipe'] });
      // Long before the command has loaded: its first write finds no reader.
      child.stdout.destroy();
      const errors: Buffer[] = [];
      child.stderr.on('data', (piece: Buffer) => errors.push(piece));
      const [code, signal] = (await once(child, 'close')) as [number | null, NodeJS.Signals | null];
      expect(signal).toBeNull();
      expect([0, 2]).toContain(code);
      expect(Buffer.concat(errors).toString()).not.toContain('EPIPE');
    },
  );
});

it('a broker keeps serving if its output and its log cannot be written', async () => {
  const instance = await startInstance({ fixedPorts: true });
  onTestFinished(() => instance.stop());
  await instance.end();
  const command = [process.execPath, MAIN, 'serve', '--instance', instance.directory];
  const child = spawn('sh', ['-c', 'exec "$@" >/dev/full 2>&1', 'sh', ...command]);
  const exited = once(child, 'exit');
  const sign = async () => {
    await using client = await workload(instance, 'payments');
    return await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('a') });
  };
  try {
    await expect.poll(sign, { timeout: 120_000, interval: 500 }).toMatchObject({ version: 1 });
  } finally {
    child.kill();
  }
  expect(await exited).toEqual([0, null]);
});
