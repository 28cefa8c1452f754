/** The prerequisites of docs/guides/install-container.md: a SPIFFE issuer and a shell on the engine's host. */

import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type Filling, Guide } from '../../fakes/commands/guide.ts';
import { SvidIssuer, writeSvidFiles } from '../../fakes/identity/svid-files.ts';
import type { Engine } from './engine.ts';
import { REPOSITORY } from './isolated-host.ts';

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
 * Follows "Configure" and writes the X.509-SVIDs to the documented paths. The files for {@link WORKLOAD_ID} go to
 * `workload/` in the engine's directory, named by `writeSvidFiles`.
 */
export async function configure(engine: Engine, readme: Guide, fill: Filling = {}): Promise<string> {
  const printed = await readme.follow('Configure', fill);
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
  return printed;
}
