import { cpSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { LOCK } from '../../audit/write/directory-lock.ts';
import { type LastmileConfig, parseConfig } from '../config/config.ts';
import { withRestoreTarget } from './target.ts';

const YAML = `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]\n`;
let directory: string;
let config: LastmileConfig;

const at = (name: string) => join(directory, name);
const inLog = async () => readdirSync(at('log')).filter((name) => name !== LOCK);
const head = (origin: string) => `${origin}\n1\n${Buffer.alloc(32).toString('base64')}\n`;

/** Leaves the state directory as a killed restore would. */
beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-target-'));
  const parsed = parseConfig(Buffer.from(YAML), { file: at('lastmile.yaml') });
  config = { ...parsed, state: at('state'), audit: { ...parsed.audit, directory: at('log') } };
  await withRestoreTarget(config, { origin: 'killed' }, async () =>
    cpSync(at('state'), at('left'), { recursive: true }),
  );
  cpSync(at('left'), at('state'), { recursive: true });
});
afterEach(() => rmSync(directory, { recursive: true }));

it.each(['format', 'treehead'])(
  'a restore deletes the partial audit log left by an earlier restore that was killed after writing the `%s` file',
  async (file) => {
    writeFileSync(at(`log/${file}`), head('killed'));
    expect(await withRestoreTarget(config, { origin: 'next' }, inLog)).toEqual([]);
  },
);

it.each(['treehead', 'checkpoint'])(
  'a restore keeps an existing audit log if its `%s` file shows that it was not left by an interrupted restore',
  async (file) => {
    writeFileSync(at(`log/${file}`), head('old'));
    expect(await withRestoreTarget(config, 'kept', inLog)).toEqual([file]);
  },
);
