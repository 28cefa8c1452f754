/**
 * Lists the names that scripts, configuration files, dashboards and SDK users depend on, as `subject: name`.
 * contract-commands.ts lists the items that need a running broker.
 */

import { readFileSync } from 'node:fs';
import type { Command } from 'commander';
import { z } from 'zod';
import { AGENT_OPTIONS } from '../../broker/client/agent/core/agent.ts';
import { SOCKET_OPTIONS } from '../../broker/client/agent/core/sockets.ts';
import { DAEMON_OPTIONS, EXEC_OPTIONS } from '../../broker/client/agent/run-services.ts';
import { COMMANDS, SERVICES } from '../../broker/client/agent/services.ts';
import { LastmileClient } from '../../broker/client/client.ts';
import { type MetricSources, metricTable } from '../../broker/common/telemetry/metric-table.ts';
import { configSchema } from '../../broker/server/config/schema.ts';
import { policySchema } from '../../policy/schema/schema.ts';
import { libraryItems } from './contract-libraries.ts';
import { VERBS } from './lastmile-program.ts';

const read = (path: string): string => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8');

export function currentSurface(): readonly string[] {
  return [
    ...commandItems('lastmile', VERBS[0]!.command.parent!),
    ...schemaItems('lastmile.yaml', configSchema),
    ...schemaItems('policy', policySchema),
    ...agentItems(),
    ...metricItems(),
    ...packageItems(),
    ...libraryItems(),
  ];
}

/**
 * The arguments, options and subcommands of `command`. An alias counts as a command. `=` marks an option that takes a
 * value, and `!` an argument or option that is required.
 */
export function* commandItems(path: string, command: Command): Generator<string> {
  for (const [i, { required, variadic, argChoices = [] }] of command.registeredArguments.entries()) {
    yield `usage ${path}: #${i + 1}${required ? '!' : ''}`;
    if (variadic) yield `usage ${path}: #${i + 1}...`;
    for (const choice of argChoices) yield `usage ${path}: #${i + 1}=${choice}`;
  }
  for (const option of command.options) {
    const isRequired = option.mandatory && option.defaultValue === undefined;
    for (const flag of [option.long, option.short].filter((name) => name !== undefined)) {
      if (!option.required) yield `usage ${path}: ${flag}`;
      if (option.required || option.optional) yield `usage ${path}: ${flag}=${isRequired ? '!' : ''}`;
      for (const choice of option.argChoices ?? []) yield `usage ${path}: ${flag}=${choice}`;
    }
  }
  for (const subcommand of command.commands)
    for (const name of [subcommand.name(), ...subcommand.aliases()]) {
      yield `usage ${path}: ${name}`;
      yield* commandItems(`${path} ${name}`, subcommand);
    }
}

/** The agent's commands, their options (`...` if repeatable), its YAML keys, and the variables that each service sets. */
function* agentItems(): Generator<string> {
  const serving = [...SERVICES.flatMap(({ options }) => options), ...SOCKET_OPTIONS];
  for (const { name, options } of [
    { name: 'exec', options: [...EXEC_OPTIONS, ...serving] },
    ...SERVICES.map((service) => ({ ...service, options: [...DAEMON_OPTIONS, ...serving] })),
    ...COMMANDS,
  ]) {
    yield `usage lastmile-agent: ${name}`;
    for (const option of [...AGENT_OPTIONS, ...options]) {
      const usage = `usage lastmile-agent ${name}: --${option.name}${option.value === undefined ? '' : '='}`;
      yield usage;
      if (option.multiple) yield `${usage}...`;
      yield `keys agent.yaml .: ${option.name.replaceAll('-', '_')}`;
    }
  }
  for (const service of SERVICES)
    for (const variable of Object.keys(service.variables('/socket')))
      yield `variables lastmile-agent ${service.name}: ${variable}`;
}

/** The keys that `schema` accepts and their enumerated values. */
export function schemaItems(file: string, schema: z.ZodType): readonly string[] {
  function* walk(node: z.core.JSONSchema._JSONSchema | undefined, path: string): Generator<string> {
    if (typeof node !== 'object') return;
    for (const value of node.enum ?? (node.const === undefined ? [] : [node.const]))
      yield `values ${file} ${path}: ${value}`;
    for (const [key, child] of Object.entries(node.properties ?? {})) {
      yield `keys ${file} ${path || '.'}: ${key}`;
      yield* walk(child, `${path}.${key}`);
    }
    for (const variant of [...(node.anyOf ?? []), ...(node.oneOf ?? [])]) yield* walk(variant, path);
    for (const item of [node.items].flat()) yield* walk(item, `${path}[]`);
    yield* walk(node.additionalProperties, `${path}.*`);
  }
  return [...walk(z.toJSONSchema(schema, { io: 'input' }), '')];
}

/** By their OpenTelemetry names. The name and the kind determine the Prometheus name. */
function* metricItems(): Generator<string> {
  // The table reads its sources only when a metric is collected.
  for (const { name, kind } of metricTable({} as MetricSources)) yield `metrics ${kind}: ${name}`;
  for (const [, name] of read('broker/common/telemetry/metrics.ts').matchAll(
    /createHistogram\(\s*'([^']+)'/g,
  ))
    yield `metrics histogram: ${name}`;
}

function* packageItems(): Generator<string> {
  for (const file of ['package.json', 'broker/client/package.json']) {
    const { name, bin = {}, exports = {} } = JSON.parse(read(file));
    for (const command of Object.keys(bin)) yield `bin ${name}: ${command}`;
    for (const subpath of Object.keys(exports)) yield `exports ${name}: ${subpath}`;
  }
  for (const name of exportedNames(read('broker/client/client.ts'))) yield `sdk exports: ${name}`;
  for (const name of Object.getOwnPropertyNames(LastmileClient.prototype))
    yield `sdk LastmileClient: ${name}`;
}

/** Reads the source, because exported types do not exist at run time. */
export function exportedNames(source: string): readonly string[] {
  const declared = source.matchAll(
    /^export (?:abstract |async )?(?:class|const|function\*?|interface|type) (\w+)/gm,
  );
  const lists = source.matchAll(/^export (?:type )?\{([^}]*)\}/gm);
  return [
    ...Array.from(declared, ([, name]) => name!),
    ...[...lists].flatMap(([, list]) => list!.match(/\w+(?=\s*(?:,|$))/g) ?? []),
  ];
}
