// @module-tag from-sources

import { closeSync, openSync, readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { chmod, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';

/** Descriptors leaked to the broker, numbered high enough that Node does not mark them close-on-exec. */
const DESCRIPTORS = [40, 250] as const;

let instance: RunningInstance;
let secret: number;
beforeAll(async () => {
  secret = openSync('/etc/passwd', 'r');
  const inherited = Array.from({ length: 251 - 3 }, (_, i) =>
    DESCRIPTORS.some((descriptor) => descriptor === i + 3) ? secret : ('ignore' as const),
  );
  instance = await startInstance({
    inherited,
    prepare: async (directory) => {
      const command = join(directory, 'secrets/pin-command');
      await writeFile(
        command,
        `#!/bin/sh\nls -l /proc/self/fd > ${directory}/pin-command.txt\ncat ${directory}/secrets/token-a.pin\n`,
      );
      await chmod(command, 0o700);
      const file = join(directory, 'lastmile.yaml');
      const text = (await readFile(file, 'utf8')).replace(
        'pin: { file: secrets/token-a.pin }',
        `pin: { command: [${command}] }`,
      );
      expect(text).toContain(command);
      await writeFile(
        file,
        `${text}\ncourier:\n  destinations:\n    - { name: told, hook: [/bin/true], events: [approval.opened] }\n`,
      );
    },
  });
});
afterAll(async () => {
  await instance?.stop();
  closeSync(secret);
});

function descriptorsOf(pid: number): readonly { readonly target: string; readonly isInheritable: boolean }[] {
  return readdirSync(`/proc/${pid}/fd`).map((descriptor) => {
    const flags = /^flags:\s*([0-7]+)$/m.exec(
      readFileSync(`/proc/${pid}/fdinfo/${descriptor}`, 'latin1'),
    )?.[1];
    return {
      target: readlinkSync(`/proc/${pid}/fd/${descriptor}`),
      isInheritable: Number(descriptor) > 2 && (Number.parseInt(flags ?? '', 8) & 0o2000000) === 0,
    };
  });
}

function childrenOfBroker(): number[] {
  return readFileSync(`/proc/${instance.pid}/task/${instance.pid}/children`, 'utf8')
    .trim()
    .split(' ')
    .map(Number);
}

describe('inherited file descriptors', () => {
  test('file descriptors that the broker inherited at startup do not leak to its child or grandchild processes', () => {
    const children = childrenOfBroker();
    const programs = children.map((pid) => readFileSync(`/proc/${pid}/cmdline`, 'utf8'));
    for (const program of ['gateway/child/gateway.', 'egress/child/egress.', 'pkcs11/worker/worker.'])
      expect(
        programs.some((line) => line.includes(program)),
        program,
      ).toBe(true);
    for (const pid of children) {
      const open = descriptorsOf(pid);
      expect(open.filter(({ target }) => target === '/etc/passwd')).toEqual([]);
      // A hook inherits every descriptor of the egress process that is not close-on-exec.
      expect(open.filter(({ isInheritable }) => isInheritable)).toEqual([]);
    }
  });

  test('each gateway holds only its own listening socket, and other children hold none', () => {
    const ports = new Map(
      readFileSync('/proc/net/tcp', 'utf8')
        .split('\n')
        .map((line) => line.trim().split(/\s+/))
        .map((row) => [`socket:[${row[9]}]`, Number.parseInt(row[1]?.split(':')[1] ?? '', 16)]),
    );
    const expected: Record<string, number[]> = {
      gateway: [instance.workloadsPort],
      'control-gateway': [instance.controlPort],
    };
    for (const pid of childrenOfBroker()) {
      const [, role = ''] = /"role":"(.*?)"/.exec(readFileSync(`/proc/${pid}/cmdline`, 'utf8')) ?? [];
      expect(
        descriptorsOf(pid).flatMap(({ target }) => ports.get(target) ?? []),
        role,
      ).toEqual(expected[role] ?? []);
    }
  });

  test('a PIN command does not inherit them', async () => {
    const listed = await readFile(join(instance.directory, 'pin-command.txt'), 'utf8');
    expect(listed).toContain('/proc/');
    expect(listed).not.toContain('/etc/passwd');
  });
});
