/** Lists the agent's services and commands. */

import type { Command, Service } from './core/service.ts';
import { GRPC } from './grpc/service.ts';
import { KUBERNETES } from './kubernetes/service.ts';
import { PKCS11 } from './pkcs11/service.ts';
import { TRANSIT } from './transit/service.ts';

export const SERVICES: readonly Service[] = [PKCS11, TRANSIT, KUBERNETES, GRPC];

export const COMMANDS: readonly Command[] = [];
