import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { appendFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { pathWithAgent, startAgent } from '../fakes/agent/agent.ts';
import { Guide } from '../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../fakes/instance/instance.ts';
import { MICROMAMBA } from './conda.ts';
import { built, counterpart, HERE, JAVAC, MAVEN, must, PYTHON, ROOT } from './support.ts';
import { startVault } from './vault.ts';

const PAGE = 'docs/integrations/vault-clients.md';
const source = (name: string) => join(HERE, 'vault-clients', name);
const KEYS = {
  data: ['payments/data', { type: 'aes256-gcm96' }],
  ec: ['payments/jwt', { type: 'ecdsa-p256' }],
  rsa: ['payments/rsa', { type: 'rsa-2048' }],
  mac: ['payments/webhook', { type: 'hmac', key_size: 32 }],
} as const;
const RULES = `
  - { id: rsa, workloads: ["spiffe://example.org/ns/payments/sa/*"], keys: [payments/rsa], operations: [sign, verify] }
  - id: one-customer
    workloads: ["spiffe://example.org/ns/payments/sa/*"]
    keys: [payments/records]
    operations: [encrypt]
    when: 'request.encryption.customer == "acme"'
    limits: [{ max: 2, per: 1h, by: workload }]
`;

/** Normalises error wording, and values that would also differ between two Vaults. */
function comparable(name: string, value: unknown) {
  if (typeof value !== 'string') return value;
  if (name === 'random_bytes') return value.length;
  if (['id', 'request_id', 'accessor', 'public_key', 'error'].includes(name)) return value !== '';
  return value.replace(/^(vault:v\d+:).+/, '$1');
}

/** Lists the fields of Vault's result that are missing or different in the agent's. */
function differingFields(vault: unknown, agent: unknown, name: string): string[] {
  if (vault === agent) return [];
  if (!(vault instanceof Object && agent instanceof Object)) return [name];
  if (Array.isArray(vault) && vault.length !== (agent as []).length) return [name];
  return Object.entries(vault).flatMap(([field, value]) =>
    differingFields(value, agent[field as never], name === 'keys' || Array.isArray(vault) ? name : field),
  );
}

counterpart(
  "HashiCorp Vault's client libraries calling the agent",
  [MICROMAMBA, PYTHON, MAVEN, JAVAC],
  () => {
    let instance: RunningInstance;
    let agent: Awaited<ReturnType<typeof startAgent>>;
    let guide: Guide;
    let libraries: string;
    const sh = async (command: string) => {
      const { code, printed } = await guide.run(command);
      expect(code, printed).toBe(0);
      return printed;
    };
    beforeAll(async () => {
      const [requirements, pom, java] = [
        source('requirements.txt'),
        source('pom.xml'),
        source('SpringCalls.java'),
      ];
      libraries = await built('vault-clients', [requirements, pom, java], async (place) => {
        const pip = [
          '-m',
          'pip',
          'install',
          '--quiet',
          '--require-hashes',
          '--only-binary=:all:',
          '--platform=any',
        ];
        await must('python3', ['-m', 'venv', join(place, 'venv')]);
        await must(join(place, 'venv/bin/python'), [...pip, '--target', place, '-r', requirements]);
        const copy = 'org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies';
        await must('mvn', ['--quiet', '--batch-mode', '-C', '-f', pom, copy, `-DoutputDirectory=${place}`]);
        await must('javac', ['-cp', `${place}/*`, '-d', place, java]);
      });
      instance = await startInstance({
        prepare: (directory) => appendFile(join(directory, 'policy.yaml'), RULES),
      });
      const env = { PATH: pathWithAgent(), PYTHONPATH: libraries, LASTMILE_INSTANCE: instance.directory };
      guide = new Guide(PAGE, { cwd: dirname(instance.directory), env });
      await sh('lastmile keys create payments/rsa --purpose sign --algorithm PS256');
      await sh('lastmile keys create payments/records --purpose encrypt --algorithm A256GCM');
      const aliases = Object.entries(KEYS).map(([name, [key]]) => `--alias=${name}=${key}`);
      agent = await startAgent([
        'transit',
        '--instance',
        instance.directory,
        '--as=payments',
        '--transit-port=0',
        ...aliases,
      ]);
    });
    afterAll(async () => {
      await agent?.stop();
      await instance?.stop();
    });

    async function callsTo(variables: Record<string, string>) {
      const env = {
        PATH: process.env['PATH'],
        HOME: dirname(instance.directory),
        PYTHONPATH: libraries,
        ...variables,
      };
      let printed = '';
      for (const [program, ...args] of [
        ['python3', source('hvac_calls.py')],
        [process.execPath, source('node-vault-calls.ts')],
        ['java', '-XX:TieredStopAtLevel=1', '-cp', `${libraries}:${libraries}/*`, 'SpringCalls'],
      ])
        printed += (await promisify(execFile)(program!, args, { env })).stdout;
      return printed
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line, comparable));
    }

    it('hvac, node-vault and Spring Vault see exactly the documented differences from a real Vault', async () => {
      const vault = await startVault();
      onTestFinished(vault.stop);
      await vault.write('sys/mounts/other', { type: 'transit' });
      for (const [name, [, options]] of Object.entries(KEYS))
        await vault.write(`transit/keys/${name}`, options);
      const [expected, actual] = await Promise.all([callsTo(vault.env), callsTo(agent.env)]);
      expect(actual.map(([name]) => name)).toEqual(expected.map(([name]) => name));
      const found = expected.flatMap(([name, result], index) => {
        const [, ours] = actual[index];
        const fields =
          ours.status === result.status ? differingFields(result, ours, '') : [ours.status ?? 200];
        const isEnvelope = (field: string) => field !== 'data' && field in result;
        return fields.map((field) => `${isEnvelope(field) ? 'any' : name.toLowerCase()}: ${field}`);
      });
      const table = readFileSync(join(ROOT, PAGE), 'utf8').split('## Differences')[1]!;
      const documented = [...table.matchAll(/^\| (.+?) \| ([`\d].+?) \|/gm)].flatMap(([, name, fields]) =>
        fields!.match(/\w+/g)!.map((field) => `${name!.toLowerCase()}: ${field}`),
      );
      expect([...new Set(found)].sort()).toEqual(documented.sort());
      expect(agent.printed() + agent.log()).not.toContain(agent.env['VAULT_TOKEN']);
    });

    it("the guide's hvac example runs as written under `lastmile-agent exec`", async () => {
      // agent-transit.test.ts and agent-other-programs.test.ts follow the other sections.
      await guide.only('Libraries').follow();
      expect(guide.left()).toEqual([]);
    });

    it('authorises, limits and audits each item of a batch, including empty plaintexts', async () => {
      const batch_input = ['other', 'acme', 'acme', 'acme'].map((customer) => ({
        plaintext: '',
        encryption_context: { customer },
      }));
      const response = await fetch(`${agent.env['VAULT_ADDR']}/v1/transit/encrypt/payments/records`, {
        method: 'POST',
        headers: { 'X-Vault-Token': agent.env['VAULT_TOKEN']! },
        body: JSON.stringify({ batch_input }),
      });
      const results: { reason?: string; log?: { leaf_index: number } }[] = JSON.parse(await response.text())
        .data.batch_results;
      expect(results[0]!.reason).toBe('POLICY_DENIED');
      expect(results.filter(({ reason }) => reason === 'RATE_LIMITED')).toHaveLength(1);
      const entries = new Set(results.flatMap(({ log }) => log?.leaf_index ?? []));
      expect(entries.size).toBe(2);
      for (const entry of entries)
        expect(await sh(`lastmile audit show ${entry} --as auditor`)).toContain('acme');
    });
  },
);
