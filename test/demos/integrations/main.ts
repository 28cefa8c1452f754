/** `npm run demo:integrations`: signs with jarsigner and cosign through the agent. Exit code 1 if a part fails or none runs. */

import { existsSync } from 'node:fs';
import { delimiter, join, resolve } from 'node:path';
import { table } from '../../../broker/cli/shared/output.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { signWithCosign } from './cosign.ts';
import { P11_KIT_CLIENT, signJar } from './jar.ts';
import { print, Shell } from './shell.ts';

const JDK = 'apt-get install default-jdk-headless';
const OPENSSL = 'apt-get install openssl';
/** `needs` maps each program or file to the command that installs it. */
const PARTS = [
  {
    name: 'sign a JAR after two approvals',
    run: signJar,
    needs: {
      jar: JDK,
      jarsigner: JDK,
      openssl: OPENSSL,
      'ssh-keygen': 'apt-get install openssh-client',
      [P11_KIT_CLIENT]: 'apt-get install p11-kit-modules',
    },
  },
  {
    name: 'sign a file with cosign',
    run: signWithCosign,
    needs: { cosign: 'micromamba install -c conda-forge cosign=3.0.4', openssl: OPENSSL },
  },
];

const folders = (process.env['PATH'] ?? '').split(delimiter);
const isInstalled = (tool: string): boolean => folders.some((folder) => existsSync(resolve(folder, tool)));

print('Starting a development instance with two SoftHSM2 tokens.');
await using opened = new AsyncDisposableStack();
const instance = await startInstance({
  prepare: async (directory) => {
    const pages = {
      address: '127.0.0.1:0',
      name: 'localhost',
      certificate: 'pki/broker.crt',
      key: 'pki/broker.key',
    };
    await editYaml({ directory }, (yaml) => yaml.setIn(['listen', 'pages'], pages));
  },
});
opened.adopt(instance, ({ stop }) => stop().then(() => undefined));
const shell = opened.use(new Shell(join(instance.directory, '..'), instance.directory));

const rows: string[][] = [];
for (const { name, run, needs } of PARTS) {
  print(`\n== ${name} ==`);
  const missing = Object.entries(needs).filter(([tool]) => !isInstalled(tool));
  for (const [tool, install] of missing) print(`${tool} is missing. Install it with: ${install}`);
  try {
    if (missing.length === 0) rows.push([name, 'ok', await run(shell)]);
    else rows.push([name, 'skipped', `missing: ${missing.map(([tool]) => tool).join(', ')}`]);
  } catch (error) {
    process.exitCode = 1;
    print(`FAILED: ${String(error)}`);
    rows.push([name, 'FAILED', 'see above']);
  }
}
print(`\n${table(['PART', 'RESULT', 'DETAIL'], rows)}`);
if (rows.every(([, result]) => result === 'skipped')) {
  print('No part ran. Install the missing tools and run the demo again.');
  process.exitCode = 1;
}
