import { Command, Option } from 'commander';
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { jsonPaths } from './contract-commands.ts';
import { missingItems, PREVIOUS_RELEASE } from './contract-releases.ts';
import { unintended } from './contract-removals.ts';
import { commandItems, currentSurface, exportedNames, schemaItems } from './contract-surface.ts';

describe('the public interface', () => {
  const current = currentSurface();

  const lost = (items) => unintended(missingItems(PREVIOUS_RELEASE.surface, items));

  test("keeps the previous release's commands, options, keys, metrics and exports", () => {
    expect(lost(current), 'restore these, or list them in contract-removals.ts').toEqual([]);
  });

  test.each([
    'usage lastmile keys: retire',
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
    'usage lastmile-agent: pkcs11',
    'usage lastmile-agent exec: --only=',
    'keys agent.yaml .: socket_group',
    'variables lastmile-agent ssh: SSH_AUTH_SOCK',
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
  ])('the compatibility check reports the removal of "%s"', (removed) => {
    expect(lost(current.filter((item) => item !== removed))).toContain(removed);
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
