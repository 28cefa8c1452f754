/** Lists the agent's services and commands. */

import type { Command, Service } from './core/service.ts';
import { PKCS11 } from './pkcs11/service.ts';

export const SERVICES: readonly Service[] = [PKCS11];

export const COMMANDS: readonly Command[] = [];
