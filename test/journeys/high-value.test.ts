// @module-tag slow
// @module-tag starts-first

/**
 * Takes the features for high-value keys through the life of one production cluster.
 * To run only some, name them: LASTMILE_HIGH_VALUE_ONLY=custody,snp.
 */

import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { brokerAttestation } from './high-value/broker-attestation.ts';
import { Cluster } from './high-value/cluster.ts';
import { custody } from './high-value/custody.ts';
import type { Feature, Stage } from './high-value/feature.ts';
import { recovery } from './high-value/recovery.ts';
import { secp256k1 } from './high-value/secp256k1.ts';
import { snp } from './high-value/snp.ts';

const FEATURES: Record<string, Feature> = {
  recovery,
  attestation: brokerAttestation,
  snp,
  secp256k1,
  custody,
};
const ONLY = process.env['LASTMILE_HIGH_VALUE_ONLY']?.match(/[^,]+/g) ?? Object.keys(FEATURES);
const features = Object.entries(FEATURES).filter(([name]) => ONLY.includes(name));
const cluster = new Cluster(features.map(([, feature]) => feature));

/** Features whose first use failed. Their keys may not exist, which must not fail the others' rotation. */
const unusable = new Set<Feature>();
const keysToRotate = () =>
  features.flatMap(([, feature]) => (unusable.has(feature) ? [] : (feature.keys ?? [])));

const STAGES: [Stage, string, () => Promise<void>][] = [
  ['first use', 'three production brokers start and form a cluster', () => cluster.start()],
  [
    'rotation',
    'the operator rotates the keys, and every broker activates them',
    () => cluster.rotate(keysToRotate()),
  ],
  ['crash', 'a killed broker restarts and rejoins the cluster', () => cluster.crash()],
  ['upgrade', 'the operator upgrades a running broker', () => cluster.upgrade()],
  [
    'database restore',
    'the brokers recover when PostgreSQL returns to an old dump',
    () => cluster.restoreDatabase(),
  ],
  [
    'backup restore',
    'a broker that lost its state rejoins from an old backup',
    () => cluster.restoreBackup(),
  ],
  ['cluster loss', 'one broker serves from a backup after all three are lost', () => cluster.restoreAlone()],
];

beforeAll(async () => {
  for (const name of ONLY) expect(Object.keys(FEATURES)).toContain(name);
  await cluster.configure();
});
afterAll(() => cluster.opened.disposeAsync());

describe.each(STAGES)(
  'high-value key features at the "%s" stage of a cluster\'s life',
  (stage, title, event) => {
    afterAll(() => cluster.closeClients());

    it(title, async () => {
      if (stage === 'crash') await cluster.backUp();
      let run = () => event().then(() => cluster.ready());
      for (const [name, { around }] of features) if (around?.[stage]) run = wrap(name, around[stage], run);
      await run();
    });

    for (const [name, feature] of features)
      for (const [shows, step] of [
        ...(feature.steps[stage] ?? []),
        ...(feature.always ? [feature.always] : []),
      ])
        it(`${name}: ${shows}`, async (test) => {
          if (stage === 'first use') test.onTestFailed(() => void unusable.add(feature));
          await step(cluster, test);
        });

    if (stage === 'backup restore') it("every broker's audit log verifies", () => cluster.verifyLogs());
  },
);

/** Runs the event exactly once even if the feature's hook fails, so that the other features are still tested. */
function wrap(name, hook, event) {
  return async () => {
    let running: Promise<void> | undefined;
    const once = () => (running ??= event());
    await hook(cluster, once).catch((error) => expect.soft(error, name).toBeUndefined());
    await once();
  };
}
