/** Translates between a token's name, which people use, and its serial, which audit entries record. */

import type { Filter } from '../../audit/query/filter.ts';
import { allEntries, type LogQueries } from '../../audit/query/queries.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { isDenial } from '../shared/denied-request.ts';
import type { OpenHistory } from './open-log.ts';

interface Token {
  readonly name: string;
  /** Empty for a token that was never reached. */
  readonly serial: string;
}

interface TokenSources {
  readonly log: LogQueries;
  /** Undefined for a copy of a log. */
  readonly client?: Pick<ControlClient, 'admin'> | undefined;
}

/** A cluster's client lists a token that its members report differently as `NAME at ORIGIN`. */
const MEMBER_SUFFIX = / at \S+$/;

export class TokenNames {
  /** Newest first. */
  readonly #tokens: readonly Token[];

  private constructor(tokens: readonly Token[]) {
    this.#tokens = [...new Map(tokens.map((one) => [`${one.name} ${one.serial}`, one])).values()];
  }

  /** Asks the broker only if the log shows no runtime manifest, as for a role with a scope. */
  static async read({ log, client }: TokenSources): Promise<TokenNames> {
    const logged = await loggedTokens(log).catch(noneIfDenied);
    if (logged.length > 0 || client === undefined) return new TokenNames(logged);
    return new TokenNames(await configuredTokens(client).catch(noneIfDenied));
  }

  get names(): string[] {
    return [...new Set(this.#tokens.map(({ name }) => name))];
  }

  get serials(): string[] {
    return [...new Set(this.#tokens.flatMap(({ serial }) => serial || []))];
  }

  /** Returns the latest name, and adds the serial if the name has had several. An unknown serial stays as it is. */
  nameOf(serial: string): string {
    const token = this.#tokens.find((one) => one.serial === serial);
    if (token === undefined || serial === '') return serial;
    return this.serialsOf(token.name).length > 1 ? `${token.name} (${serial})` : token.name;
  }

  /** Returns every serial that has had the name: a token may have been replaced, or differ between members. */
  serialsOf(name: string): string[] {
    return this.#tokens.flatMap((one) => (one.name === name && one.serial) || []);
  }
}

/** Lets a filter name a token by its name or its serial. */
export async function withTokenSerials(sources: TokenSources, filter: Filter): Promise<Filter> {
  if (filter.token === undefined) return filter;
  const tokens = await TokenNames.read(sources);
  const serialsFor = (given: string): string[] => {
    const serials = tokens.serialsOf(given);
    return serials.length === 0 || tokens.serials.includes(given) ? [given] : serials;
  };
  return { ...filter, token: [filter.token].flat().map(String).flatMap(serialsFor) };
}

/** Like `withTokenSerials`, for a command's logs. */
export async function withSerialsIn({ history, client }: OpenHistory, filter: Filter): Promise<Filter> {
  if (filter.token === undefined) return filter;
  const about = 'selected-brokers';
  return (await history.ask((log) => withTokenSerials({ log, client }, filter), { about })).found;
}

async function loggedTokens(log: LogQueries): Promise<Token[]> {
  const tokens = [];
  for await (const { entry } of allEntries(log, { kind: 'software-generation' })) {
    // A copy of a log is untrusted.
    const listed: unknown[] = [entry.detail?.['tokens'] ?? []].flat();
    for (const { name = '', serial = '' } of listed.map(Object)) {
      tokens.push({ name: String(name), serial: String(serial) });
    }
  }
  return tokens;
}

async function configuredTokens(client: Pick<ControlClient, 'admin'>): Promise<Token[]> {
  const { tokens } = await client.admin('ListTokens', {});
  return tokens.map(({ name, serial, knownSerial }) => ({
    name: name.replace(MEMBER_SUFFIX, ''),
    serial: knownSerial || serial,
  }));
}

function noneIfDenied(error: unknown): Token[] {
  if (isDenial(error)) return [];
  throw error;
}
