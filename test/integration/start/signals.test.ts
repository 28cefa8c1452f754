import { expect, onTestFinished, test, vi } from 'vitest';
import { startInstance } from '../../fakes/instance/instance.ts';
import { signalAtSpawn } from '../../fakes/system/signal-at-spawn.ts';

test('SIGHUP during startup does not terminate the broker', async () => {
  let instance = await startInstance();
  onTestFinished(async () => {
    vi.unstubAllEnvs();
    await instance.stop();
  });
  await instance.end();
  vi.stubEnv('NODE_OPTIONS', `--import="${signalAtSpawn('SIGHUP')}"`);
  instance = await instance.serveAgain();
  expect(await instance.end()).toBe(0);
});
