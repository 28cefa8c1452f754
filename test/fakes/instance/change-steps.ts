/** The operational log line for each step of a PIN change or worker swap, derived from the product's step lists. */

import { SWAP_STEPS } from '../../../broker/keys/tokens/workers/swapping-token.ts';
import { PIN_STEPS } from '../../../broker/state/tables/pin-rows.ts';

export const PIN_LINES: readonly string[] = PIN_STEPS.map((step) => `PIN change: ${step}`);
export const SWAP_LINES: readonly string[] = SWAP_STEPS.map((step) => `worker swap: ${step}`);
