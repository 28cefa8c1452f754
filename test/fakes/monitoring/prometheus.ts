/** Runs Debian's Prometheus on loopback, with the shipped configuration and rules. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { freePort } from '../network/free-port.ts';

const ROOT = fileURLToPath(new URL('../../../', import.meta.url));
/** Unpacked by `deploy/bootstrap.sh --all`. */
export const PROMETHEUS_BIN = join(ROOT, 'node_modules/.prometheus/usr/bin');

/** Scrapes and evaluates twice a second, and keeps its files in `directory`. */
export async function startPrometheus(directory: string, metricsPort: number) {
  const rules = readFileSync(join(ROOT, 'deploy/prometheus/rules.yaml'), 'utf8');
  // A cause would stay pending for a minute after its end.
  writeFileSync(join(directory, 'rules.yaml'), rules.replaceAll('[1m]', '[2s]'));
  const shipped = readFileSync(join(ROOT, 'deploy/prometheus/prometheus.yaml'), 'utf8');
  writeFileSync(
    join(directory, 'prometheus.yaml'),
    shipped.replaceAll(':9464', `:${metricsPort}`).replaceAll('15s', '500ms'),
  );
  const address = `127.0.0.1:${await freePort()}`;
  const api = `http://${address}/api/v1`;
  const child = spawn(
    join(PROMETHEUS_BIN, 'prometheus'),
    ['--config.file=prometheus.yaml', '--storage.tsdb.path=tsdb', `--web.listen-address=${address}`],
    { cwd: directory, stdio: ['ignore', 'ignore', 'pipe'] },
  );
  await once(child, 'spawn');
  let said = '';
  await new Promise<void>((resolve, reject) =>
    createInterface({ input: child.stderr })
      .on('line', (line) => {
        said += `${line}\n`;
        if (line.includes('Server is ready')) resolve();
      })
      .on('close', () => reject(new Error(`Prometheus has ended:\n${said}`))),
  );
  return {
    api,
    async query(expression: string): Promise<readonly { readonly metric: Record<string, string> }[]> {
      const response = await fetch(`${api}/query?${new URLSearchParams({ query: expression })}`);
      const { error, data } = await response.json();
      if (error !== undefined) throw new Error(`${expression}: ${error}`);
      return data.result;
    },
    async stop(): Promise<void> {
      if (child.kill('SIGKILL')) await once(child, 'close');
    },
  };
}
