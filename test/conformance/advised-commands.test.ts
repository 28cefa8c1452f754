// @module-tag heavy

import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { describe, expect, test } from 'vitest';
import { adviceIn } from './advice-in-source.ts';
import { examplesOf, OPTIONS, parse, parseFilled, parseNamed, VERBS } from './lastmile-program.ts';
import { AGENT_FLAGS } from './reference/agent.ts';
import { productFiles } from './source-files.ts';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));

/** Options of Node and other programs that Lastmile starts. They need not exist on any Lastmile command. */
const FOREIGN =
  /^--(permission|allow-[a-z-]+|no-addons|liftoff-only|(no-)?expose-gc|no-memory-reducer|no-parallel-scavenge|no-allocation-site-pretenuring|no-experimental-sqlite|disable-(sigusr1|warning)|max-semi-space-size|initial-old-space-size|heap-growing-percent|check|cap-add|user|volume)$/;
/** Options of docker, kubectl and systemctl, in the files that write their command lines. */
const OF_PLATFORMS: Readonly<Record<string, RegExp>> = {
  // CSS custom properties.
  'broker/evidence/document/stylesheet.ts':
    /^--(mono|page|card|line|text|muted|link|bar|good|warning|bad|pin|tone)$/,
  // V8's flags.
  'broker/cli/code-cache/cached-bundle.ts': /^--(no-)?lazy$/,
  'broker/cli/commands/audit/reconcile/yubihsm/shell.ts': /^--(authkey|password|action|opt-name|outformat)$/,
  'broker/cli/input/file-attributes.ts':
    /^--(attributes-only|(no-)?preserve|link|dereference|no-target-directory)$/,
  'broker/cli/commands/init/container.ts':
    /^--(detach|restart|stop-timeout|read-only|tmpfs|mount|ulimit|security-opt|cap-(add|drop)|volume|publish|device|group-add)$/,
  'broker/cli/commands/init/production-files.ts': /^--(reuid|regid|groups|no-new-privs)$/,
  'broker/cli/commands/init/kubernetes.ts': /^--(namespace|kustomize|from-file)$/,
  'broker/cli/commands/init/init-overlay.ts': /^--(kustomize|filename|raw)$/,
  'broker/cli/commands/init/kubernetes-flags.ts': /^--raw$/,
  'broker/cli/commands/cluster/pods.ts': /^--kustomize$/,
  'broker/cli/broker-files/overlay.ts': /^--(namespace|kustomize|server-side|field-manager)$/,
  'broker/cli/commands/workload/pod-files.ts': /^--(server-side|field-manager|filename)$/,
  'broker/cli/commands/workload/jwt-identity.ts': /^--raw$/,
  'broker/cli/commands/init/systemd.ts': /^--(now|inline)$/,
  'broker/cli/commands/ca/auto-renew.ts': /^--now$/,
  // apksigner and rpmkeys.
  'broker/evidence/find/signed-files/signed-file.ts': /^--(print-certs|checksig|verbose|define)$/,
  // pkcs11-tool.
  'broker/keys/existing-object.ts': /^--set-id$/,
  'broker/client/agent/main.ts': /^--semi-space-growth-factor$/,
  'broker/client/agent/gpg.ts': /^--(detach-sign|list-keys|list-secret-keys|with-colons)$/,
  'broker/client/agent/openpgp/gpg-arguments.ts':
    /^--(detach-sign|passphrase-fd|textmode|dry-run|weak-digest)$/,
  'broker/client/identity/tpm.ts': /^--policy-session$/,
  'broker/client/identity/tpm2-tools.ts': /^--transient-object$/,
  'broker/identity/enclave/nitro.ts': /^--debug-mode$/,
  // Node.
  'hsm-adapters/processes/fips.ts': /^--(openssl-(shared-)?config|force-fips)$/,
  'broker/common/telemetry/version.ts': /^--(always|dirty|abbrev|exclude)$/,
};

const OF_AGENT = new Set(['--help', '--version', ...AGENT_FLAGS]);

describe('commands suggested in product messages', () => {
  const found = productFiles(ROOT).map((path) => ({
    path,
    ...adviceIn(readFileSync(`${ROOT}${path}`, 'utf8')),
  }));
  const lines = found.flatMap(({ path, lines: of }) => of.map((line) => [line, path] as const));
  const names = found.flatMap(({ path, names: of }) => of.map((name) => [name, path] as const));

  test('finds suggested commands in the source', () => {
    expect(lines.length).toBeGreaterThan(25);
    expect(names.length).toBeGreaterThan(5);
  });

  test.each(lines)('the CLI accepts the suggested command line `%s` (from %s)', async (line) => {
    expect(await parseFilled(line)).toBeTypeOf('string');
  });

  test.each(names)(
    'the command `%s`, which a message in %s refers to by name, exists in the CLI',
    async (name) => {
      await parseNamed(name);
    },
  );

  test('every suggested command is built with the command-hint helpers, not hard-coded', () => {
    expect(found.flatMap(({ path, strays }) => strays.map((stray) => `${path}: ${stray}`))).toEqual([]);
  });

  test('product source mentions only command-line options that exist', () => {
    const unknown = found.flatMap(({ path, options }) =>
      options
        .filter(
          (option) =>
            !(path.startsWith('broker/client/agent/') ? OF_AGENT : OPTIONS).has(option) &&
            !FOREIGN.test(option) &&
            !OF_PLATFORMS[path]?.test(option),
        )
        .map((option) => `${path}: ${option}`),
    );
    expect(unknown).toEqual([]);
  });

  test.each(VERBS.filter(({ isGroup }) => !isGroup))(
    'the CLI accepts every example command in `$path --help`',
    async (verb) => {
      const examples = examplesOf(verb);
      expect(examples).not.toEqual([]);
      for (const line of examples.map((example) => example.slice(example.indexOf('lastmile '))))
        expect(await parse(line)).toBeTypeOf('string');
    },
  );
});

// biome-ignore-start lint/suspicious/noTemplateCurlyInString: they are source
describe('the suggested-command check', () => {
  test.each([
    ["lastmile`tokens undrain ${this.#name}`; 'x'", "required option '--reason <text>' not specified"],
    ['lastmile`keys create a/b --purpose sign --algorithm ES256 --tokens a`', "unknown option '--tokens'"],
    ['lastmile`tokens`', 'outputHelp'],
  ])('rejects the invalid hint %s', async (source, why) => {
    const [line] = adviceIn(source).lines;
    await expect(parseFilled(line!)).rejects.toThrow(why);
  });

  test.each([
    ["'then `lastmile tokens unblock a`'", ['lastmile tokens']],
    ['`then \\`lastmile tokens unblock ${name}\\``', ['lastmile tokens']],
    ["// `lastmile tokens` in a comment\n'x'", []],
    ["'\\nExample:\\n  lastmile keys list\\n'", []],
  ])('flags a hard-coded command unless it is a comment or an example: %s', (source, strays) => {
    expect(adviceIn(source).strays).toEqual(strays);
  });

  test('tells an option from a decrement', () => {
    const { options } = adviceIn("if (--steps.left < 0) fail('raise --steps <n>, or use --json.');");
    expect(options).toEqual(['--steps', '--json']);
  });

  test('detects an unknown option in a partial command that a message quotes, such as `keys create --tokens`', async () => {
    const { names } = adviceIn("'for `keys create --tokens`'");
    expect(names).toEqual(['lastmile keys create --tokens']);
    await expect(parseNamed(names[0]!)).rejects.toThrow("unknown option '--tokens'");
  });
});
// biome-ignore-end lint/suspicious/noTemplateCurlyInString: they are source
