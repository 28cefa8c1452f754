import { describe, expect, test } from 'vitest';
import { placesOf, textsOf } from './places.ts';
import { configSchema } from './schema.ts';

/** Texts that lead to no file. A text that is new in the schema stands here or is marked with what it leads to. */
const NO_PATHS = [
  'trust_domain',
  'trust_domains[].name',
  'trust_domains[].endpoint.url',
  'trust_domains[].endpoint.spiffe_id',
  'workload_api.socket',
  'workload_api.spiffe_id',
  'broker.dns_name',
  'listen.workloads',
  'listen.control',
  'listen.pages.address',
  'listen.pages.name',
  'listen.publication.address',
  'listen.publication.name',
  'administrators[]',
  'attestation.audience',
  'attestation.credential_lifetime',
  'attestation.issuers[].name',
  'attestation.issuers[].issuer',
  'attestation.issuers[].audience',
  'attestation.issuers[].jwks_url',
  'attestation.issuers[].jwks_refresh',
  'attestation.issuers[].jwks_max_age',
  'attestation.issuers[].spiffe_id',
  'attestation.issuers[].require{}[]',
  'attestation.issuers[].record[]',
  'attestation.issuers[].max_lifetime',
  'audit.origin',
  'audit.key',
  'audit.checkpoint_interval',
  'audit.heads_interval',
  'audit.refusal_window',
  'audit.refusal_quota',
  'courier.destinations[].name',
  'courier.destinations[].webhook.url',
  'courier.destinations[].timeout',
  'courier.give_up_after',
  'tokens[].name',
  'tokens[].serial',
  'tokens[].label',
  'tokens[].require.firmware',
  'tokens[].groups[]',
  'tokens[].hang_limit',
  'limits.max_deadline',
  'telemetry.interval',
];

describe('F4, A12: every text of lastmile.yaml', () => {
  const texts = [...textsOf(configSchema)];

  test('leads to a file or directory of a known kind, or to none', () => {
    expect(texts.filter(({ kind }) => kind === undefined).map(({ path }) => path)).toEqual(NO_PATHS);
    expect(
      Object.fromEntries(texts.flatMap(({ path, kind }) => (kind === undefined ? [] : [[path, kind]]))),
    ).toEqual({
      trust_bundle: 'trust-bundle',
      'trust_domains[].bundle_file': 'trust-bundle',
      'trust_domains[].endpoint.ca': 'trust-bundle',
      'broker.certificate': 'certificate',
      'broker.key': 'private-key',
      'listen.pages.certificate': 'certificate',
      'listen.pages.key': 'private-key',
      'listen.publication.certificate': 'certificate',
      'listen.publication.key': 'private-key',
      'attestation.issuers[].jwks_file': 'jwks',
      'attestation.issuers[].jwks_ca': 'roots',
      policy: 'policy',
      state: 'state-directory',
      'audit.directory': 'log-directory',
      'courier.destinations[].webhook.secret.file': 'webhook-secret',
      'courier.destinations[].webhook.secret.credential': 'webhook-credential',
      'courier.destinations[].webhook.ca': 'roots',
      'courier.destinations[].hook': 'hook',
      'tokens[].module': 'module',
      'tokens[].pin.file': 'pin',
      'tokens[].next_pin.file': 'pin',
      'tokens[].pin.credential': 'pin-credential',
      'tokens[].next_pin.credential': 'pin-credential',
      'tokens[].pin.command': 'pin-command',
      'tokens[].next_pin.command': 'pin-command',
      'tokens[].directory': 'token-directory',
      'tokens[].environment': 'module-variable',
      'telemetry.metrics_file': 'metrics',
    });
  });

  test('that is a path is found in a document, once for each token and destination', () => {
    const document = {
      trust_bundle: 'b.pem',
      broker: { certificate: '/etc/c.pem', key: 'k' },
      listen: { pages: { certificate: 'p.pem', key: 'p.key' } },
      policy: '../policy.yaml',
      state: 'state',
      audit: { directory: 'log' },
      courier: {
        destinations: [
          { webhook: { secret: { file: 's' }, ca: 'ca.pem' } },
          { webhook: { secret: { credential: 'hook-secret' } } },
          { hook: ['/bin/page', '--to', 'me'] },
        ],
      },
      tokens: [
        {
          module: '/m.so',
          pin: { file: 'pin' },
          directory: 'tokens/a',
          environment: { CONF: 'a.conf', B: '/b' },
        },
        { module: '/n.so', pin: { credential: 'pin-b' }, directory: '.', environment: {} },
        { module: '/n.so', pin: { command: ['/bin/pin', 'x'] }, directory: '.', environment: {} },
      ],
      telemetry: { metrics_file: 'm.prom' },
    };
    const found = placesOf(configSchema, document, '/etc/lm');
    expect(found.map(({ kind, key, path }) => `${kind} ${key} ${path}`)).toEqual([
      'trust-bundle trust_bundle /etc/lm/b.pem',
      'certificate broker.certificate /etc/c.pem',
      'private-key broker.key /etc/lm/k',
      'certificate listen.pages.certificate /etc/lm/p.pem',
      'private-key listen.pages.key /etc/lm/p.key',
      'policy policy /etc/policy.yaml',
      'state-directory state /etc/lm/state',
      'log-directory audit.directory /etc/lm/log',
      'webhook-secret courier.destinations[0].webhook.secret.file /etc/lm/s',
      'roots courier.destinations[0].webhook.ca /etc/lm/ca.pem',
      'webhook-credential courier.destinations[1].webhook.secret.credential /run/credentials/hook-secret',
      'hook courier.destinations[2].hook[0] /bin/page',
      'module tokens[0].module /m.so',
      'pin tokens[0].pin.file /etc/lm/pin',
      'token-directory tokens[0].directory /etc/lm/tokens/a',
      'module-variable tokens[0].environment.CONF /etc/lm/tokens/a/a.conf',
      'module-variable tokens[0].environment.B /b',
      'module tokens[1].module /n.so',
      'pin-credential tokens[1].pin.credential /run/credentials/pin-b',
      'token-directory tokens[1].directory /etc/lm',
      'module tokens[2].module /n.so',
      'pin-command tokens[2].pin.command[0] /bin/pin',
      'token-directory tokens[2].directory /etc/lm',
      'metrics telemetry.metrics_file /etc/lm/m.prom',
    ]);
  });
});
