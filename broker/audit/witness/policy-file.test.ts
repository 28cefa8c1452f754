import { hash } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { textForms } from '../../../test/fakes/commands/text-forms.ts';
import { readWitnessPolicyFile } from './policy-file.ts';

const directory = mkdtempSync(join(tmpdir(), 'lastmile-witness-'));
afterAll(() => rmSync(directory, { recursive: true }));

const KEY = Buffer.from('04d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a', 'hex');
const ID = hash('sha256', Buffer.concat([Buffer.from('w.example\n'), KEY])).slice(0, 8);
const POLICY = `witness one w.example+${ID}+${KEY.toString('base64')} https://w.example\nquorum one\n`;

it.each(textForms(POLICY))(
  'reads a witness policy file saved as %s, and reports the SHA-256 of its raw bytes',
  (_, bytes) => {
    writeFileSync(join(directory, 'policy'), bytes);
    expect(readWitnessPolicyFile(join(directory, 'policy'))).toMatchObject({
      witnesses: [{ url: 'https://w.example' }],
      sha256: hash('sha256', bytes),
    });
  },
);
