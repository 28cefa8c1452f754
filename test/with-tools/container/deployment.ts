/** What a reader of docs/guides/install-container.md brings along: a SPIFFE issuer, and a shell on the engine's host. */

import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { Guide } from '../../fakes/guide.ts';
import { SvidIssuer, writeSvidFiles } from '../../fakes/svid-files.ts';
import { type Engine, REPOSITORY } from './engine.ts';

export const BROKER_ID = 'spiffe://example.org/lastmile/broker';
export const WORKLOAD_ID = 'spiffe://example.org/ns/default/sa/first';

export function readmeOn(engine: Engine, instead: Record<string, (command: string) => unknown> = {}): Guide {
  return new Guide('docs/guides/install-container.md', {
    cwd: REPOSITORY,
    env: engine.env,
    fill: { 'docker build': engine.build },
    instead,
  });
}

/**
 * Follows "Configure", and puts the X.509-SVIDs where that says. Those of {@link WORKLOAD_ID} are then in `workload/` of the
 * engine's directory, as `writeSvidFiles` names them.
 */
export async function configure(engine: Engine, readme: Guide): Promise<void> {
  await readme.follow('Configure');
  const issuer = await SvidIssuer.create();
  const [broker, alice] = [
    await issuer.issue(BROKER_ID),
    await issuer.issue('spiffe://example.org/human/alice'),
  ];
  for (const [name, pem] of Object.entries({
    'svid/svid.pem': broker.certificate,
    'svid/svid_key.pem': broker.key,
    'svid/svid_bundle.pem': issuer.certificate,
    'client/operator.pem': alice.certificate,
    'client/operator_key.pem': alice.key,
  })) {
    const file = join(engine.directory, 'config', name);
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
    writeFileSync(file, pem, { mode: 0o600 });
  }
  mkdirSync(join(engine.directory, 'workload'));
  writeSvidFiles(join(engine.directory, 'workload'), await issuer.issue(WORKLOAD_ID), issuer.certificate);
}
