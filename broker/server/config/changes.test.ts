import { expect, it } from 'vitest';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { changesBetween } from './changes.ts';
import { parseConfig } from './config.ts';

const token = (name: string, more = '') =>
  `{ name: ${name}, module: /m.so, label: ${name}, pin: { file: pin }${more} }`;
const file = (tokens = [token('a'), token('b')]) => `${SMALLEST_CONFIG}tokens: [${tokens}]\n`;
const parse = (text: string) => parseConfig(Buffer.from(text), { file: '/nowhere/lastmile.yaml' });
const changes = (after: string, before = file()) =>
  changesBetween(parse(before).settings, parse(after).settings).map(
    ({ key, change, needsRestart }) => `${key}: ${change}${needsRestart && ' (restart)'}`,
  );

it('a configuration diff ignores comments, token order, duration units and explicit defaults', () => {
  expect(
    changes(`# A word.\n${file([token('b', ', sessions: 8'), token('a')])}limits: { max_deadline: 30000ms }`),
  ).toEqual([]);
});

it('a configuration diff identifies tokens by name, and shows values as written in the file', () => {
  expect(changes(file([token('b', ', hang_limit: 1m'), token('c')]).replace('alice', 'bob'))).toEqual([
    'administrators: +spiffe://example.org/operator/bob -spiffe://example.org/operator/alice',
    'tokens[a]: removed',
    'tokens[b].hang_limit: (default) -> 1m',
    'tokens[c]: added',
  ]);
});

it('requires a restart to change a listener, but not its certificate', () => {
  const pages = `${file()}listen: { pages: { name: one, certificate: one.pem, key: k } }`;
  expect(changes(pages)).toEqual(['listen.pages: added (restart)']);
  expect(changes(pages.replaceAll('one', 'two'), pages)).toEqual([
    'listen.pages.name: one -> two (restart)',
    'listen.pages.certificate: one.pem -> two.pem',
  ]);
});

it('redacts values that may contain a credential', () => {
  const before = `${file([token('a', ', environment: { X: one }').replace('file: pin', 'command: [/bin/one]')])}courier:
  destinations: [{ name: w, webhook: { url: "https://chat/one", secret: { file: s } } }, { name: h, hook: [/bin/one] }]`;
  expect(changes(before.replaceAll('one', 'two'), before)).toEqual(
    Array(4).fill(expect.stringMatching(/: changed$/)),
  );
});

it('reloads a new cluster member whose origin contains brackets', () => {
  const listing = (...origins: string[]) => {
    const document = { cluster: { members: origins.map((origin) => ({ origin })) } };
    return { parsed: document, written: document };
  };
  expect(changesBetween(listing('a'), listing('a', '[::1]/log'))).toEqual([
    { key: 'cluster.members[[::1]/log]', change: 'added', needsRestart: '' },
  ]);
});
