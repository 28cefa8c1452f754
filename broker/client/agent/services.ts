/** Lists the agent's services and commands. */

import type { Command, Service } from './core/service.ts';
import { GRPC } from './grpc/service.ts';
import { KUBERNETES } from './kubernetes/service.ts';
import { OPENPGP } from './openpgp/command.ts';
import { PKCS11 } from './pkcs11/service.ts';
import { SSH } from './ssh/service.ts';
import { TOKEN } from './token/command.ts';
import { TRANSIT } from './transit/service.ts';

export const SERVICES: readonly Service[] = [PKCS11, TRANSIT, KUBERNETES, GRPC, SSH];

export const COMMANDS: readonly Command[] = [TOKEN, OPENPGP];
