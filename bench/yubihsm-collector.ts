/**
 * Measures the highest rate of log entries that `audit collect-yubihsm` follows without a gap, with the real
 * yubihsm-shell and a mock device. Usage: node bench/yubihsm-collector.ts [INTERVAL RATE...]
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempDisposableSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { MAIN } from '../test/fakes/commands/run-command.ts';
import { YubiHsm } from '../test/journeys/devices/yubihsm.ts';

const SECONDS = 20;
const SIGN_ECDSA = 0x56;
const LEVEL_2 = Buffer.from('47024902530255025602570259025c025d026a02', 'hex');

async function measure(interval: string, rate: number): Promise<string> {
  await using opened = new AsyncDisposableStack();
  const directory = opened.use(mkdtempDisposableSync(join(tmpdir(), 'lastmile-bench-'))).path;
  const device = opened.adopt(new YubiHsm(), (started) => started.stop());
  device.log.setLevels(LEVEL_2);
  await device.start();
  writeFileSync(join(directory, 'password'), 'password');
  const options = `--connector http://${device.placeholders['127.0.0.1:12345']} --auth-key 1 --password-file password --log log --interval ${interval}`;
  const collector = spawn(process.execPath, [MAIN, 'audit', 'collect-yubihsm', ...options.split(' ')], {
    cwd: directory,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  opened.defer(() => void collector.kill());
  await once(collector.stdout, 'data');

  const began = performance.now();
  for (let made = 0; made < rate * SECONDS; made++) {
    const early = began + (made * 1000) / rate - performance.now();
    if (early > 0) await sleep(early);
    device.log.record({ command: SIGN_ECDSA, authKey: 1, target: 1 });
  }
  // Longer than any interval.
  await sleep(4000);
  const lines = readFileSync(join(directory, 'log'), 'utf8').split('\n');
  const uses = lines.filter((line) => line.includes(' sign-ecdsa ')).length;
  // A new log starts with a gap.
  const gaps = lines.filter((line) => line.startsWith('# gap ')).length - 1;
  return `interval ${interval}, ${rate} entries/s: ${uses} of ${rate * SECONDS} collected, ${gaps} gaps`;
}

const [interval = '1s', ...rates] = process.argv.slice(2);
for (const rate of rates.length === 0 ? [40, 50, 60, 70] : rates.map(Number)) {
  process.stdout.write(`${await measure(interval, rate)}\n`);
}
