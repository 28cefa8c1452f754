import { expect, it } from 'vitest';
import { CompromisedKeys } from '../../keys/compromised-keys.ts';
import { theftRecoveryOf } from '../../keys/exposed-versions.ts';
import { recoveryText } from './theft-steps.ts';

const BEFORE = '2026-01-01T00:00:00.000Z';
const REPORT = '2026-02-01T00:00:00.000Z';
const AFTER = '2026-03-01T00:00:00.000Z';
const ROTATE = 'keys rotate k --overlap 0 --keep 0 --no-wait';
const CONVERT = [
  're-encrypt DIRECTORY --key k --new-data-key',
  're-encrypt --records --key k --new-data-key',
];
const COUNT = ['keys outstanding k@1', 'keys outstanding k@2'];
const END = ['keys min-decrypt-version k@3', 'keys compromise k@1'];

/** Each version is its state, with `+` if it was created after the report, or `?` if it was adopted after it. */
function commandsFor(states: string, minimum = 1, asked = 1): string[] {
  const versions = states.split(' ').map((word, index) => ({
    name: 'k',
    version: index + 1,
    purpose: 'encrypt',
    state: word.replace(/[+?]$/, ''),
    createdAt: /[+?]$/.test(word) ? AFTER : BEFORE,
    provenance: word.endsWith('?') ? 'adopted' : 'generated',
    compromisedAt: /^(compromised|destroyed)/.test(word) ? REPORT : '',
    objects: [],
    takenOff: [],
  }));
  const catalog = { versions: () => versions, compromised: new CompromisedKeys() };
  const text = recoveryText([{ recovery: theftRecoveryOf(catalog, versions[asked - 1], minimum) }], 'why');
  const lines = text.replaceAll(/ \\\n +/g, ' ').matchAll(/^ +lastmile (.*?)(?: --reason why)?$/gm);
  return [...lines].map(([, command]) => command);
}

it.each([
  ['compromised-decrypts active', [ROTATE, ...CONVERT, ...COUNT, ...END]],
  ['compromised-decrypts deactivated active+', [...CONVERT, ...COUNT, ...END]],
  ['compromised-decrypts deactivated? active+', [...CONVERT, ...COUNT, ...END]],
  ['compromised-decrypts active active+', ['keys deactivate k@2', ...CONVERT, ...COUNT, ...END]],
  ['compromised-decrypts pre-activation', ['keys activate k@2', ROTATE, ...CONVERT, COUNT[0], ...END]],
  [
    'compromised-decrypts active pre-activation+',
    ['keys activate k@3', 'keys deactivate k@2', ...CONVERT, ...COUNT, ...END],
  ],
  ['compromised active', [ROTATE, 'keys resume k@1 --still-decrypt', ...CONVERT, ...COUNT, ...END]],
  ['destroyed active', [ROTATE, ...CONVERT, COUNT[1], END[0]]],
  ['compromised-decrypts active+', [...CONVERT, COUNT[0], 'keys min-decrypt-version k@2', END[1]]],
  ['deactivated active', []],
])('prints the steps for a key whose versions are: %s', (states, commands) => {
  expect(commandsFor(states)).toEqual(commands);
});

it('does not take a minimum from before the theft for the end of the recovery', () => {
  expect(commandsFor('compromised active', 2)).toEqual([ROTATE, ...CONVERT, COUNT[1], END[0]]);
});

it('prints only what remains, and nothing for a safe version', () => {
  expect(commandsFor('compromised-decrypts deactivated active+', 3)).toEqual([END[1]]);
  expect(commandsFor('compromised deactivated active+', 3)).toEqual([]);
  expect(commandsFor('compromised-decrypts deactivated active+', 1, 3)).toEqual([]);
});
