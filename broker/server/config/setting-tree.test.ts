/** Changes every key of the schema, and checks that the broker does what the key's declaration says. */

import { isDeepStrictEqual } from 'node:util';
import { expect, it } from 'vitest';
import { type Case, edited, generate } from '../../../test/fakes/instance/config-cases.ts';
import { changesBetween } from './changes.ts';
import { authenticationSettings } from './governed-settings.ts';
import { type ConfigDocument, configSchema } from './schema.ts';
import { SETTINGS, type SettingNode, settingAt } from './setting-tree.ts';
import { toTrustDomains } from './trust-domains.ts';

const cases: Case[] = [];
const EVERY_KEY = { ...(generate('', configSchema, 1, cases) as ConfigDocument), trust_domain: 'own' };

function nodesOf(node: SettingNode): SettingNode[] {
  if (node.kind === 'list') return nodesOf(node.item);
  if (node.kind === 'value') return [node];
  return [node, ...[...node.members.values()].flatMap(nodesOf)];
}

const NODES = nodesOf(SETTINGS);
const nodeAt = (key: string) =>
  settingAt(key.replace(/\.\d/g, '[]').replace(/(?<=\.overrides)\..*/, '')) as SettingNode;

/** Skips the checks between keys, so that one document can set all of them. */
function configWith(key: string, value: unknown, base: unknown = EVERY_KEY) {
  const document = edited(base, key.split('.'), value) as ConfigDocument;
  return {
    settings: { parsed: document, written: document },
    trustDomains: toTrustDomains(document, String),
    workloadApi: { socket: document.workload_api?.socket, spiffeId: document.workload_api?.spiffe_id },
    peopleCa: document.people_ca,
    renewal: { workloads: document.renewal?.workloads ?? [] },
  };
}

it('reports a change to any key, with the declared reason for a restart', () => {
  expect(cases.length).toBeGreaterThan(400);
  for (const { key, low, high } of cases) {
    const { reload } = nodeAt(key);
    const [change] = changesBetween(configWith(key, low).settings, configWith(key, high).settings);
    expect(change?.needsRestart, key).toBe(reload.kind === 'restart' ? reload.reason : '');
  }
});

it('governs exactly the reloadable keys that are declared as governed', () => {
  const enforced = new Set([
    // `PolicyHolder` checks it.
    'administrators',
    // In a valid file, it changes only together with `spiffe_id`.
    'trust_domains[].endpoint.profile',
  ]);
  for (const { key, low, high } of cases) {
    const { schemaKey, reload } = nodeAt(key);
    if (reload.kind === 'restart') continue;
    // The Workload API supplies the broker's own bundle, unless the case sets `trust_bundle`.
    const base = { ...EVERY_KEY, trust_bundle: undefined };
    const before = authenticationSettings(configWith(key, low, base));
    const after = authenticationSettings(configWith(key, high, base));
    if (!isDeepStrictEqual(before, after)) enforced.add(schemaKey);
  }
  const declared = NODES.filter(({ reload }) => reload.kind === 'governed');
  expect([...enforced].sort()).toEqual(declared.map(({ schemaKey }) => schemaKey).sort());
});

it('needs a restart to add a group that has a key which needs one', () => {
  for (const node of NODES.filter(({ security }) => security !== undefined))
    if (nodesOf(node).some(({ reload }) => reload.kind === 'restart'))
      expect(node.reload.kind, node.schemaKey).toBe('restart');
});

it('identifies the items of every list by a name or an origin', () => {
  for (const { schemaKey } of NODES.filter((node) => node.schemaKey.endsWith('[]')))
    expect(settingAt(`${schemaKey}.name`) ?? settingAt(`${schemaKey}.origin`), schemaKey).toBeDefined();
});

it('hides every URL, command line and environment in a diff', () => {
  const secrets = cases.filter(({ key }) => /(url|\.hook|\.command|\.environment)$/.test(key));
  expect(secrets.length).toBeGreaterThan(10);
  for (const { key, low, high } of secrets) {
    const changes = changesBetween(configWith(key, low).settings, configWith(key, high).settings);
    expect(changes, key).toMatchObject([{ change: 'changed' }]);
  }
});

it('knows no key of another release', () => {
  for (const key of ['future', 'tokens[a].future', 'region.future', 'constructor'])
    expect(settingAt(key), key).toBeUndefined();
});
