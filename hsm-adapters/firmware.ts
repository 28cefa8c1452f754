/**
 * Compares what a token says of its firmware with what an operator asks for. PKCS#11 has two numbers for it (CK_VERSION), a
 * vendor's advisory often three: then the token may be on either side, and whoever asks has to be told so.
 */

import type { Device, TokenConfig, TokenInfo } from './adapter.ts';

const CONDITION = /^(<=|>=|<|>|=) ?(\d{1,5}(?:\.\d{1,5}){0,3})$/;

/** Where a version may stand to the one in the condition: before, at, behind. */
type Order = -1 | 0 | 1;

const HOLDS: Readonly<Record<string, (order: Order) => boolean>> = {
  '<': (order) => order < 0,
  '<=': (order) => order <= 0,
  '=': (order) => order === 0,
  '>=': (order) => order >= 0,
  '>': (order) => order > 0,
};

/** `<7.8.4`, `>=7.8`. */
export function isFirmwareCondition(text: string): boolean {
  return CONDITION.test(text);
}

/**
 * Numbers are compared one by one: 7.10 is newer than 7.9. Of `7.8` every 7.8.x is one.
 *
 * @param firmware as the token says it, such as `7.8`
 * @returns undefined when the token says too little to tell
 */
export function firmwareIs(firmware: string, condition: string): boolean | undefined {
  const [, operator = '', version = ''] = CONDITION.exec(condition) ?? [];
  const holds = HOLDS[operator];
  if (holds === undefined) throw new Error(`${JSON.stringify(condition)} is no condition on firmware`);
  if (!/^\d+(\.\d+)*$/.test(firmware)) return undefined;
  const answers = new Set(ordersOf(numbers(firmware), numbers(version)).map(holds));
  return answers.size === 1 ? answers.has(true) : undefined;
}

/** What lastmile.yaml requires and a token does not say of itself, in words: it gets no PIN. Empty: nothing. */
export function unmetBy(
  { firmware, mode }: Pick<TokenInfo, 'firmware' | 'mode'>,
  require: NonNullable<TokenConfig['require']>,
): readonly string[] {
  const found: string[] = [];
  if (require.firmware !== undefined) {
    const isMet = firmwareIs(firmware, require.firmware);
    const says = `lastmile.yaml requires firmware ${require.firmware}, and the token says ${JSON.stringify(firmware)}`;
    if (isMet !== true) found.push(isMet === false ? says : `${says}, which does not tell`);
  }
  if (require.mode !== undefined && mode !== require.mode)
    found.push(
      `lastmile.yaml requires the mode ${require.mode}, and the token does not say that it is in it`,
    );
  return found;
}

/** `SERIAL/FIRMWARE/MODE`: how operators are shown a device, and name the one that they accept. */
export function deviceText({ serial, firmware, mode }: Device): string {
  return `${serial}/${firmware}/${mode}`;
}

function ordersOf(said: readonly number[], asked: readonly number[]): readonly Order[] {
  for (const [i, number] of asked.entries()) {
    const own = said[i];
    // What is not said is zero or more.
    if (own === undefined) return asked.slice(i).every((rest) => rest === 0) ? [0, 1] : [-1, 0, 1];
    if (own !== number) return [own < number ? -1 : 1];
  }
  return [0];
}

function numbers(version: string): readonly number[] {
  return version.split('.').map(Number);
}
