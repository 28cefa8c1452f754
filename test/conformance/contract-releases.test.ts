import { Command, Option } from 'commander';
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { jsonPaths } from './contract-commands.ts';
import { missingItems, RELEASED_VERSIONS, releasedItems } from './contract-releases.ts';
import { commandItems, currentSurface, exportedNames, schemaItems } from './contract-surface.ts';

describe('the public interface', () => {
  const current = currentSurface();

  test.each(RELEASED_VERSIONS)('keeps the commands, options, keys, metrics and exports of %s', (version) => {
    expect(missingItems(releasedItems(version).surface, current)).toEqual([]);
  });

  test.each([
    'usage lastmile audit: list',
    'usage lastmile sign: --der',
    'usage lastmile: -V',
    'keys lastmile.yaml .audit.retention: keep',
    'keys policy .rules[].quorum: within',
    'values policy .rules[].effect: deny',
    'metrics counter: lastmile.requests',
    'metrics histogram: lastmile.request.duration.seconds',
    'bin lastmile: lastmile',
    'exports lastmile-client: .',
    'sdk exports: ConnectOptions',
    'sdk LastmileClient: signJwt',
  ])('the compatibility check against 0.1.0 reports the removal of "%s"', (removed) => {
    const remaining = current.filter((item) => item !== removed);
    expect(missingItems(releasedItems('0.1.0').surface, remaining)).toContain(removed);
  });

  test.each([
    'usage lastmile findings: acknowledge',
    'bin lastmile-client: lastmile-agent',
    'usage lastmile-agent: pkcs11',
    'usage lastmile-agent exec: --only=',
    'keys agent.yaml .: socket_group',
    'variables lastmile-agent ssh: SSH_AUTH_SOCK',
  ])('the compatibility check against 0.2.0 reports the removal of "%s"', (removed) => {
    const remaining = current.filter((item) => item !== removed);
    expect(missingItems(releasedItems('0.2.0').surface, remaining)).toEqual([removed]);
  });

  test.each([
    'usage lastmile pin: unseal',
    'usage lastmile ca: renew',
    'usage lastmile audit posture: --baseline=',
    'keys lastmile.yaml .audit: compression',
    'keys policy .rules[].quorum: bind',
    'values policy .rules[].quorum.covers: manifest',
    'sdk LastmileClient: recover',
  ])('the compatibility check against 0.3.0 reports the removal of "%s"', (removed) => {
    const remaining = current.filter((item) => item !== removed);
    expect(missingItems(releasedItems('0.3.0').surface, remaining)).toEqual([removed]);
  });

  test.each([
    'usage lastmile keys: retire',
    'usage lastmile client: sso',
    'usage lastmile re-encrypt: --add-context',
    'keys lastmile.yaml .: data_id',
  ])('the compatibility check against 0.4.0 reports the removal of "%s"', (removed) => {
    const remaining = current.filter((item) => item !== removed);
    expect(missingItems(releasedItems('0.4.0').surface, remaining)).toEqual([removed]);
  });

  test.each([
    'usage lastmile cluster: switch-over',
    'keys policy .rules[].quorum: all',
    'sdk LastmileClient: seal',
    'go lastmile: PerformedNo',
    'go lastmile.Client: SignJWT',
    'go lastmile.Error: RetryAfter',
    'go spiffe: WithSource',
    'java LastmileClient: connect(String,Path)',
    'java LastmileException.Performed: UNKNOWN',
    'java Results.PublicKey: nextJwks',
    'python lastmile: Aead',
    'python Client.sign: digest',
    'python LastmileError: retry_after',
  ])('the compatibility check against 0.5.0 reports the removal of "%s"', (removed) => {
    const remaining = current.filter((item) => item !== removed);
    expect(missingItems(releasedItems('0.5.0').surface, remaining)).toEqual([removed]);
  });

  test.each([
    'usage lastmile identity: renew',
    'usage lastmile verify: --trust=',
    'keys lastmile.yaml .renewal: grace',
    'keys policy .rules[].quorum: any',
    'sdk LastmileClient: rewrap',
    'go lastmile.Client: Seal',
    'python Client.seal: key',
  ])('the compatibility check against 0.6.0 reports the removal of "%s"', (removed) => {
    const remaining = current.filter((item) => item !== removed);
    expect(missingItems(releasedItems('0.6.0').surface, remaining)).toEqual([removed]);
  });

  test.each([
    'usage lastmile ca: dismiss',
    'usage lastmile status: --check',
    'usage lastmile keys destroy: --accept-reads',
    'usage lastmile verify: --release=',
    'keys lastmile.yaml .: accepted_risks',
  ])('the compatibility check against 0.7.0 reports the removal of "%s"', (removed) => {
    const remaining = current.filter((item) => item !== removed);
    expect(missingItems(releasedItems('0.7.0').surface, remaining)).toEqual([removed]);
  });

  test.each([
    'usage lastmile keys dossier: --attestation=',
    'usage lastmile audit verify: --require-attestation',
    'usage lastmile audit access-review: --key=',
    'keys policy .certificateProfiles[]: mlDsaIssuer',
  ])('the compatibility check against 0.8.0 reports the removal of "%s"', (removed) => {
    const remaining = current.filter((item) => item !== removed);
    expect(missingItems(releasedItems('0.8.0').surface, remaining)).toEqual([removed]);
  });
});

describe('the compatibility check', () => {
  const usage = (command: Command) => [...commandItems('cli', new Command().addCommand(command))];
  const sign = (flags = '--out <file>') => new Command('sign').option(flags);

  test.each([
    ['a removed option', new Command('sign'), ['usage cli sign: --out=']],
    ['an option that takes no value any more', sign('--out'), ['usage cli sign: --out=']],
    [
      'a newly required option',
      new Command('sign').requiredOption('--out <file>'),
      ['usage cli sign: --out='],
    ],
    ['a renamed command', sign().name('seal'), ['usage cli: sign', 'usage cli sign: --out=']],
  ])('reports %s as a breaking change', (_change, command, missing) => {
    expect(missingItems(usage(sign()), usage(command))).toEqual(missing);
  });

  test('accepts additions, aliases, hidden options and an argument that became optional', () => {
    const renamed = new Command('seal').alias('sign').argument('[key]').option('--output <file>');
    renamed.addOption(new Option('--out <file>').hideHelp());
    expect(missingItems(usage(sign().argument('<key>')), usage(renamed))).toEqual([]);
  });

  test('reports a removed configuration key even if it belongs to a list item that may be either a string or an object', () => {
    const keys = (shape: z.ZodRawShape) =>
      schemaItems('file', z.object({ sinks: z.array(z.union([z.string(), z.object(shape)])) }));
    expect(missingItems(keys({ url: z.string() }), keys({ uri: z.string() }))).toEqual([
      'keys file .sinks[]: url',
    ]);
  });

  test('reports a renamed export', () => {
    const before = exportedNames("export type { A, B } from './a.ts';\nexport async function c() {}");
    const after = exportedNames("export { type A as Z, type B } from './a.ts';\nexport const c = 1;");
    expect(missingItems(before, after)).toEqual(['A']);
  });

  test('reports a renamed JSON key', () => {
    expect(missingItems(jsonPaths([{ log: { leaf: 1 } }]), jsonPaths([{ log: { index: 1 } }]))).toEqual([
      '[].log.leaf',
    ]);
  });
});
