import { appendFile, readFile, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { describe, expect, it } from 'vitest';
import { parseDocument } from 'yaml';
import { type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import { operator, type Status, status, workload } from '../../fakes/instance/instance-clients.ts';
import { editYaml, reload } from '../../fakes/instance-config.ts';
import { commandsOf, expectAlarm, expectRemedy } from '../../fakes/monitoring/alarms.ts';

/** `status` warns when the processes are not isolated from each other, until an operator accepts that risk. */

const WARNING = 'processes not isolated';

async function withMode(
  mode: string,
  run: (instance: RunningInstance, now: Status) => Promise<void>,
): Promise<void> {
  const instance = await startInstance({
    prepare: async (directory) => {
      const file = join(directory, 'lastmile.yaml');
      const text = await readFile(file, 'utf8');
      expect(text).toContain('mode: auto');
      await writeFile(file, text.replace('mode: auto', `mode: ${mode}`));
    },
  });
  const admin = await operator(instance);
  const client = await workload(instance, 'payments');
  try {
    await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('served') });
    await run(instance, await status(admin));
  } finally {
    client.close();
    admin.close();
    await instance.stop();
  }
}

describe('isolation.mode', () => {
  it('`shared` runs every process as one user, and warns at start-up and in `status`', async () => {
    await withMode('shared', async (instance, { warnings, processes }) => {
      expect(warnings).toContainEqual(expect.stringContaining(WARNING));
      expect(instance.output()).toContain(WARNING);
      expect(new Set(processes.map(({ uid }) => uid))).toEqual(new Set([process.getuid!()]));
      const said = await runLastmile(['status', '--instance', instance.directory]);
      expect(said).toContain(`warning: ${WARNING}`);
    });
  });

  it.skipIf(process.getuid?.() !== 0)(
    '`users` runs each process as its own user, with no warning (needs root)',
    async () => {
      await withMode('users', async (instance, { warnings, processes }) => {
        expect(warnings.join()).not.toContain(WARNING);
        expect(instance.output()).not.toContain(WARNING);
        const uids = processes.map(({ uid }) => uid);
        expect(new Set(uids).size).toBe(uids.length);
        expect(uids.filter((uid) => uid === 0)).toHaveLength(1);
        for (const { pid, uid } of processes) {
          const found = await readFile(`/proc/${pid}/status`, 'utf8');
          expect(found).toMatch(new RegExp(`^Uid:\\s+${uid}\\s+${uid}\\s+${uid}\\s+${uid}$`, 'm'));
        }
        expect(await runLastmile(['status', '--instance', instance.directory])).not.toContain(WARNING);
      });
    },
  );
});

it('an operator accepts the standing risks, and ends faults with their remedies', async () => {
  await withMode('shared', async (instance) => {
    await using admin = await operator(instance);
    const alarms = async () => (await status(admin)).alarms;
    const open = async () => (await alarms()).filter(({ needsPerson }) => needsPerson);
    const run = (...words: string[]) => runLastmile([...words, '--instance', instance.directory]);
    const follow = async (alarm) => {
      for (const words of commandsOf(alarm)) await run(...words);
    };
    const at = (name: string) => join(instance.directory, name);
    const file = parseDocument(await readFile(at('lastmile.yaml'), 'utf8'));
    const set = async (key: string, value: unknown) => {
      await editYaml(instance, (yaml) => yaml.setIn(key.split('.'), value));
      await reload(admin);
    };

    expect(file.has('accepted_risks')).toBe(false);
    await expectAlarm('development-instance', await alarms());
    await expectAlarm('log-not-witnessed', await open());
    for (const { remedy, about } of await open())
      await set([remedy.at(-1).setting, ...about].join('.'), 'a trial');
    expect(await run('status', '--check')).toContain('accepted: shared-user: a trial');
    expect(await run('audit', 'query', '--operation', 'configure', '--json')).toContain(
      'accepted_risks.shared-user: (none) -> a trial',
    );

    const { tokens } = file.toJS();
    for (const { name } of tokens) await run('freeze', 'token', name, '--reason', 'test');
    await expectRemedy('no-token-serves', open, follow);

    await appendFile(
      resolve(instance.directory, tokens[0].directory ?? '.', tokens[0].environment.SOFTHSM2_CONF),
      '\n',
    );
    await expectRemedy('module-file-changed', open, async () => {
      for (const one of await open()) await follow(one);
    });

    await set('attestation.audience', 'https://lastmile.example.org');
    await set('attestation.jwt_svid', true);
    await expectRemedy('jwt-svid-keys-missing', open, ({ remedy }) => set(remedy[1].setting, false));

    await set('accepted_risks.token-not-hardware.gone', 'a trial');
    await expect(run('status', '--check')).rejects.toThrow('acceptance-unused');
    expect(await readFile(at('state/alarms.json'), 'utf8')).not.toContain('acceptance-unused');
    await expectRemedy('acceptance-unused', open, async (unused) => {
      await editYaml(instance, (yaml) => yaml.deleteIn(unused.about[0].split('.')));
      await follow(unused);
    });

    await set('accepted_risks', null);
    await expectAlarm('shared-user', await open());
  });
});
