/** Lists the agent's services and commands. */

import type { Command, Service } from './core/service.ts';

export const SERVICES: readonly Service[] = [];

export const COMMANDS: readonly Command[] = [];
