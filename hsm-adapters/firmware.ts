/**
 * Checks a token's firmware version and mode against the operator's requirements. PKCS#11 reports two version
 * components (CK_VERSION) and advisories often use three, so callers must report undecidable comparisons.
 */

import type { Device, TokenConfig, TokenInfo } from './adapter.ts';

const CONDITION = /^(<=|>=|<|>|=) ?(\d{1,5}(?:\.\d{1,5}){0,3})$/;

/** The result of comparing a version with the condition's version: older, equal or newer. */
type Order = -1 | 0 | 1;

const OPERATORS: Readonly<Record<string, (order: Order) => boolean>> = {
  '<': (order) => order < 0,
  '<=': (order) => order <= 0,
  '=': (order) => order === 0,
  '>=': (order) => order >= 0,
  '>': (order) => order > 0,
};

/** True for text such as `<7.8.4` or `>=7.8`. */
export function isFirmwareCondition(text: string): boolean {
  return CONDITION.test(text);
}

interface Firmware {
  readonly model?: string | undefined;
  readonly firmware: string;
}

/**
 * Returns the version as the vendor writes it. Yubico's module packs minor × 10 + patch into CK_VERSION's second
 * component. This goes by the model, which stored runtime manifests also have, and is idempotent.
 */
export function vendorFirmware({ model, firmware }: Firmware): string {
  const [, major, packed] = /^(\d+)\.(\d+)$/.exec(firmware) ?? [];
  if (packed === undefined || model?.startsWith('YubiHSM') !== true) return firmware;
  return `${major}.${Math.floor(Number(packed) / 10)}.${Number(packed) % 10}`;
}

/** Compares numerically (7.10 > 7.9); `=7.8` matches every 7.8.x. Undefined if `firmware` is too imprecise. */
export function matchesFirmware(firmware: string, condition: string, model?: string): boolean | undefined {
  const [, operator = '', version = ''] = CONDITION.exec(condition) ?? [];
  const holds = OPERATORS[operator];
  if (holds === undefined) throw new Error(`${JSON.stringify(condition)} is not a valid firmware condition`);
  if (!/^\d+(\.\d+)*$/.test(firmware)) return undefined;
  // A condition may also use the module's packed form, such as `>=2.40`.
  const wanted = /\.\d{2}$/.test(version) ? vendorFirmware({ model, firmware: version }) : version;
  const answers = new Set(possibleOrders(numbers(firmware), numbers(wanted)).map(holds));
  return answers.size === 1 ? answers.has(true) : undefined;
}

/** Lists the unmet requirements of lastmile.yaml. The token receives the PIN only if there are none. */
export function unmetRequirements(
  device: Firmware & Pick<TokenInfo, 'mode'>,
  require: NonNullable<TokenConfig['require']>,
): readonly string[] {
  const found: string[] = [];
  const firmware = vendorFirmware(device);
  if (require.firmware !== undefined) {
    const isMet = matchesFirmware(firmware, require.firmware, device.model);
    const says = `lastmile.yaml requires firmware ${require.firmware}, but the token reports ${JSON.stringify(firmware)}`;
    if (isMet !== true) found.push(isMet === false ? says : `${says}, which is not precise enough to decide`);
  }
  if (require.mode !== undefined && device.mode !== require.mode)
    found.push(`lastmile.yaml requires the mode ${require.mode}, but the token does not report that mode`);
  return found;
}

/** Formats a device as `SERIAL/FIRMWARE/MODE`, the form that operators see and pass to `--accept`. */
export function deviceText({ serial, firmware, mode }: Device): string {
  return `${serial}/${firmware}/${mode}`;
}

function possibleOrders(said: readonly number[], asked: readonly number[]): readonly Order[] {
  for (const [i, number] of asked.entries()) {
    const own = said[i];
    // An unreported component can be any value from zero up.
    if (own === undefined) return asked.slice(i).every((rest) => rest === 0) ? [0, 1] : [-1, 0, 1];
    if (own !== number) return [own < number ? -1 : 1];
  }
  return [0];
}

function numbers(version: string): readonly number[] {
  return version.split('.').map(Number);
}
