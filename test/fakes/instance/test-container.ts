/** Runs the test container's entry point on loopback, without a container engine. images.test.ts runs the image itself. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { freePorts } from '../network/free-port.ts';

const ROOT = fileURLToPath(new URL('../../../', import.meta.url));

interface TestContainer extends AsyncDisposable {
  /** The value of LASTMILE_TEST_URL. */
  readonly url: string;
}

/** Starts it with the policy, key and clients of deploy/examples/ci, and with a CI job's `variables`. */
export async function startTestContainer(variables: Record<string, string> = {}): Promise<TestContainer> {
  const root = mkdtempSync(join(tmpdir(), 'lastmile-container-'));
  cpSync(join(ROOT, 'deploy/examples/ci/lastmile'), join(root, 'etc/lastmile'), { recursive: true });
  mkdirSync(join(root, 'tmp'));
  const command = `#!/bin/sh\nexec '${process.execPath}' '${join(ROOT, 'broker/main.ts')}' "$@"\n`;
  writeFileSync(join(root, 'lastmile'), command, { mode: 0o755 });
  const port = await freePorts();
  const where = ['--root', root, '--host', '127.0.0.1', '--port', `${port}`];
  const entryPoint = join(ROOT, 'deploy/container/test-broker.ts');
  const child = spawn(process.execPath, [entryPoint, ...where, '--workloads-port', `${await freePorts()}`], {
    cwd: root,
    env: {
      ...process.env,
      PATH: `${root}${delimiter}${process.env['PATH']}`,
      LASTMILE_INSTANCE: join(root, 'tmp/lastmile'),
      ...variables,
    },
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  const removed = once(child, 'close').then(() => rmSync(root, { recursive: true }));
  let printed = '';
  await new Promise<void>((resolve, reject) => {
    child.stderr.on('data', (text) => {
      printed += text;
      if (printed.includes('lastmile-test: ready')) resolve();
    });
    child.once('close', () => reject(new Error(`the test container exited:\n${printed}`)));
  });
  return {
    url: `http://127.0.0.1:${port}`,
    async [Symbol.asyncDispose]() {
      child.kill();
      await removed;
    },
  };
}
