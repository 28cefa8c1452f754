/** Finds a cluster's members from the listed addresses and from those that the members announce. */

import type { ControlClient } from '../../client/control-client.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { isDenial } from '../../evidence/shared/denied-request.ts';
import type { MemberAddress__Output } from '../../proto/gen/lastmile/v1/MemberAddress.ts';
import type { CliContext } from './context.ts';

/** What a broker says about itself and its peers. */
export interface MemberAnswer {
  readonly origin?: string | undefined;
  readonly otherOrigins?: readonly string[];
  readonly otherAddresses?: readonly MemberAddress__Output[];
  /** See `LogStart`. */
  readonly uncomparedUntil?: string | undefined;
}

export type Attempt<T> = PromiseSettledResult<T> & {
  readonly address: string;
  readonly isListed: boolean;
};

export interface Members<T> {
  /** The listed addresses come first, in their order. */
  readonly attempts: readonly Attempt<T>[];
  /** The members that did not respond, each with the address that it announces, if any. */
  readonly absent: readonly { readonly origin: string; readonly address: string | undefined }[];
}

const NO_RESPONSE: ReadonlySet<string> = new Set([
  'BROKER_UNREACHABLE',
  'CONNECTION_LOST',
  'DEADLINE_EXCEEDED',
]);

export function isNoResponse(error: unknown): boolean {
  return error instanceof LastmileError && NO_RESPONSE.has(error.reason);
}

/** Queries for no entries. Returns nothing to a role that may not query the log, which can still make other calls. */
export async function identify(client: ControlClient): Promise<MemberAnswer> {
  try {
    const answer = await client.audit('Query', { filter: { noneOf: [{}] }, limit: 1 });
    const { origin, otherOrigins, otherAddresses, start } = answer;
    return { origin, otherOrigins, otherAddresses, uncomparedUntil: start?.uncomparedUntil };
  } catch (error) {
    if (isDenial(error)) return {};
    throw error;
  }
}

/**
 * Calls `ask` for each listed address, and then for the announced address of each member that has not responded.
 * If every member responds, an address without a response only causes a warning, unless it is `required`.
 *
 * @param ask must verify the broker's identity, because an announced address is only a hint
 */
export async function askMembers<T extends MemberAnswer>(
  context: CliContext,
  listed: readonly string[],
  ask: (address: string) => Promise<T>,
  required: readonly string[] = [],
): Promise<Members<T>> {
  const attempts = await Promise.all(listed.map((address) => settle(ask(address), address, true)));
  for (let next = untried(attempts); next.size > 0; next = untried(attempts)) {
    const asked = [...next].map(([address, origin]) =>
      settle(withOrigin(ask(address), origin), address, false),
    );
    attempts.push(...(await Promise.all(asked)));
  }
  const absent = absentMembers(attempts);
  // Brokers that name no peers may be standalone, and then know nothing about the other addresses.
  const isCluster = answersOf(attempts).some(({ otherOrigins = [] }) => otherOrigins.length > 0);
  if (!isCluster || absent.length > 0) return { attempts, absent };
  const needless = attempts.filter(
    (one) => one.status === 'rejected' && isNoResponse(one.reason) && !required.includes(one.address),
  );
  for (const { address } of needless.filter(({ isListed }) => isListed)) {
    context.warn?.(
      `every member responded, but not at ${address}: remove that address from the client profile's \`controls\``,
    );
  }
  return { attempts: attempts.filter((one) => !needless.includes(one)), absent };
}

async function settle<T>(answer: Promise<T>, address: string, isListed: boolean): Promise<Attempt<T>> {
  const [result] = await Promise.allSettled([answer]);
  return { ...result, address, isListed };
}

/** An announced address can lead to another member, for example if it is on loopback. */
async function withOrigin<T extends MemberAnswer>(asked: Promise<T>, expected: string): Promise<T> {
  const answer = await asked;
  if (answer.origin === expected) return answer;
  throw new Error(`it responds as ${answer.origin || 'an unknown origin'}, not as ${expected}`);
}

function answersOf(attempts: readonly Attempt<MemberAnswer>[]): MemberAnswer[] {
  return attempts.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []));
}

function absentMembers(attempts: readonly Attempt<MemberAnswer>[]): Members<unknown>['absent'] {
  const answers = answersOf(attempts);
  const named = new Set(answers.flatMap(({ otherOrigins = [] }) => otherOrigins));
  const announced = answers.flatMap(({ otherAddresses = [] }) => otherAddresses);
  return [...named]
    .filter((origin) => !answers.some((one) => one.origin === origin))
    .map((origin) => ({ origin, address: announced.find((one) => one.origin === origin)?.address }));
}

/** Returns the origin to expect at each address that is left to try. */
function untried(attempts: readonly Attempt<MemberAnswer>[]): ReadonlyMap<string, string> {
  const next = new Map<string, string>();
  for (const { origin, address } of absentMembers(attempts)) {
    if (address === undefined || attempts.some((one) => one.address === address)) continue;
    next.set(address, origin);
  }
  return next;
}
