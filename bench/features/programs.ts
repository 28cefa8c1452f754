/** Builds the programs that the scripts of cases.ts call. The libraries are installed as their users install them. */

import { mkdirSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { must } from '../../test/counterparts/support.ts';
import { install as installJava } from '../../test/journeys/clients/java/install.ts';
import { installLibrary } from '../../test/journeys/clients/python/install.ts';

const service = (file: string): string => fileURLToPath(new URL(`services/${file}`, import.meta.url));
const GO_MODULE = fileURLToPath(new URL('../../deploy/clients/go', import.meta.url));

/** Each builds in `directory`, and returns the command. */
const BUILDERS: Readonly<Record<string, (directory: string) => Promise<string[]>>> = {
  async Go(directory) {
    const program = join(directory, 'service');
    await must('go', ['build', '-trimpath', '-buildvcs=false', '-o', program, service('service.go')], {
      cwd: GO_MODULE,
    });
    return [program];
  },
  async Java(directory) {
    await installJava(directory);
    const classPath = [directory, join(directory, 'lib/*')].join(delimiter);
    await must('javac', ['-cp', classPath, '-d', directory, service('Service.java')]);
    return ['java', '--enable-native-access=ALL-UNNAMED', '-cp', classPath, 'services.Service'];
  },
  async Python() {
    return [
      'env',
      `PYTHONPATH=${await installLibrary('python-bench', '')}`,
      'python3',
      '-S',
      service('service.py'),
    ];
  },
};

/** Returns a PATH with `lastmile`, `lastmile-agent`, and the programs of these interfaces. */
export async function installPrograms(
  directory: string,
  program: string,
  interfaces: ReadonlySet<string>,
): Promise<string> {
  const commands = new Map([
    ['lastmile', [process.execPath, program]],
    ['TypeScript', [process.execPath, service('service.ts')]],
    ['protocol', [process.execPath, service('protocol.ts')]],
  ]);
  for (const [language, build] of Object.entries(BUILDERS)) {
    if (!interfaces.has(language)) continue;
    mkdirSync(join(directory, language));
    commands.set(language, await build(join(directory, language)));
  }
  const bin = join(directory, 'bin');
  mkdirSync(bin);
  for (const [name, words] of commands) {
    const quoted = words.map((word) => `'${word.replaceAll("'", String.raw`'\''`)}'`);
    writeFileSync(join(bin, name), `#!/bin/sh\nexec ${quoted.join(' ')} "$@"\n`, { mode: 0o755 });
  }
  return [bin, join(process.env['RUN_CACHE'] ?? '', 'agent/bin'), process.env['PATH']].join(delimiter);
}
