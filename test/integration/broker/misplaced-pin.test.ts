/** A PIN in place of its file's name affects only its token, and reaches no message or stored file. */

import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, it, onTestFinished, vi } from 'vitest';
import { parseDocument } from 'yaml';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { startInstance } from '../../fakes/instance/instance.ts';

const PIN = '7391462805';

afterEach(() => vi.unstubAllEnvs());

function configure(directory: string, token: number, field: string, source: object): void {
  const file = join(directory, 'lastmile.yaml');
  const document = parseDocument(readFileSync(file, 'utf8'));
  document.setIn(['tokens', token, field], source);
  writeFileSync(file, String(document));
}

it.each([{ file: PIN }, { credential: PIN }])(
  'serves with the other token, and never quotes %j',
  async (pin) => {
    vi.stubEnv('CREDENTIALS_DIRECTORY', '/nonexistent');
    const instance = await startInstance({
      prepare: async (directory) => {
        configure(directory, 0, 'next_pin', pin);
        configure(directory, 1, 'pin', pin);
      },
    });
    onTestFinished(async () => void (await instance.stop()));
    const { directory } = instance;
    const run = async (line: string) => {
      const said = JSON.stringify(
        await typeIn(directory, line.split(' '), '', { LASTMILE_INSTANCE: directory }),
      );
      expect(said).not.toContain(PIN);
      return said;
    };
    expect(await run('sign payments/jwt policy.yaml --as payments')).toContain('"code":0');
    expect(await run('status --json')).toContain('PIN file cannot be opened');
    expect(await run('config check')).toContain('"code":0');
    expect(await run('doctor --config lastmile.yaml --token b')).toContain('names no file');
    expect(await run('tokens change-pin a --reason test')).toContain('names no file');
    expect(await run('tokens release a --use next_pin --reason test')).toContain('names no file');
    configure(directory, 1, 'pin', { file: `${PIN},` });
    expect(await run('config reload')).toContain('there is no file');
    configure(directory, 1, 'pin', { file: 'secrets/token-b.pin' });
    expect(await run('config reload')).toContain('"code":0');
    expect(await run('audit query --json')).toContain('tokens[b].pin');
    expect(instance.output()).not.toContain(PIN);
    expect(String(spawnSync('grep', ['-rl', PIN], { cwd: directory }).stdout)).toBe('lastmile.yaml\n');
  },
);

it.each([{ file: `${PIN},` }, { credential: PIN }])(
  'exits without quoting %j, with which no worker starts',
  async (pin) => {
    const said = await startInstance({
      prepare: async (directory) => configure(directory, 1, 'pin', pin),
    }).catch(String);
    expect(said).toMatch(/ended with 2 .*PIN/s);
    expect(said).not.toContain(PIN);
  },
);
