/** Lists the agent's services and commands. */

import type { Command, Service } from './core/service.ts';
import { PKCS11 } from './pkcs11/service.ts';
import { TRANSIT } from './transit/service.ts';

export const SERVICES: readonly Service[] = [PKCS11, TRANSIT];

export const COMMANDS: readonly Command[] = [];
