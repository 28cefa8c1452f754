// Original file: broker/proto/lastmile/v1/admin.proto

import type { ProcessStatus as _lastmile_v1_ProcessStatus, ProcessStatus__Output as _lastmile_v1_ProcessStatus__Output } from '../../lastmile/v1/ProcessStatus.ts';
import type { TokenStatus as _lastmile_v1_TokenStatus, TokenStatus__Output as _lastmile_v1_TokenStatus__Output } from '../../lastmile/v1/TokenStatus.ts';
import type { FreezeRecord as _lastmile_v1_FreezeRecord, FreezeRecord__Output as _lastmile_v1_FreezeRecord__Output } from '../../lastmile/v1/FreezeRecord.ts';
import type { WitnessStatus as _lastmile_v1_WitnessStatus, WitnessStatus__Output as _lastmile_v1_WitnessStatus__Output } from '../../lastmile/v1/WitnessStatus.ts';
import type { ClockStatus as _lastmile_v1_ClockStatus, ClockStatus__Output as _lastmile_v1_ClockStatus__Output } from '../../lastmile/v1/ClockStatus.ts';
import type { PublicationStatus as _lastmile_v1_PublicationStatus, PublicationStatus__Output as _lastmile_v1_PublicationStatus__Output } from '../../lastmile/v1/PublicationStatus.ts';
import type { TrustDomainStatus as _lastmile_v1_TrustDomainStatus, TrustDomainStatus__Output as _lastmile_v1_TrustDomainStatus__Output } from '../../lastmile/v1/TrustDomainStatus.ts';
import type { SinkStatus as _lastmile_v1_SinkStatus, SinkStatus__Output as _lastmile_v1_SinkStatus__Output } from '../../lastmile/v1/SinkStatus.ts';
import type { BrokerStatus as _lastmile_v1_BrokerStatus, BrokerStatus__Output as _lastmile_v1_BrokerStatus__Output } from '../../lastmile/v1/BrokerStatus.ts';
import type { NodeStatus as _lastmile_v1_NodeStatus, NodeStatus__Output as _lastmile_v1_NodeStatus__Output } from '../../lastmile/v1/NodeStatus.ts';
import type { CertificateStatus as _lastmile_v1_CertificateStatus, CertificateStatus__Output as _lastmile_v1_CertificateStatus__Output } from '../../lastmile/v1/CertificateStatus.ts';
import type { RenewalLines as _lastmile_v1_RenewalLines, RenewalLines__Output as _lastmile_v1_RenewalLines__Output } from '../../lastmile/v1/RenewalLines.ts';
import type { Alarm as _lastmile_v1_Alarm, Alarm__Output as _lastmile_v1_Alarm__Output } from '../../lastmile/v1/Alarm.ts';
import type { Long } from '@grpc/proto-loader';

export interface GetStatusResponse {
  'state'?: (string);
  'warnings'?: (string)[];
  'version'?: (string);
  'origin'?: (string);
  'policyHash'?: (string);
  'policyLoadedAt'?: (string);
  'policyRefusal'?: (string);
  'logSize'?: (number | string | Long);
  'checkpointSize'?: (number | string | Long);
  'auditFailure'?: (string);
  'processes'?: (_lastmile_v1_ProcessStatus)[];
  'tokens'?: (_lastmile_v1_TokenStatus)[];
  'freezes'?: (_lastmile_v1_FreezeRecord)[];
  'refusedHandshakes'?: ({[key: string]: number | string | Long});
  'softwareGeneration'?: (number | string | Long);
  'witnessedSize'?: (number | string | Long);
  'witnesses'?: (_lastmile_v1_WitnessStatus)[];
  'reads'?: ({[key: string]: number | string | Long});
  'clock'?: (_lastmile_v1_ClockStatus | null);
  'notServing'?: (string)[];
  'publication'?: (_lastmile_v1_PublicationStatus | null);
  'trustDomains'?: (_lastmile_v1_TrustDomainStatus)[];
  'headsSize'?: (number | string | Long);
  'sinks'?: (_lastmile_v1_SinkStatus)[];
  'brokers'?: (_lastmile_v1_BrokerStatus)[];
  'durability'?: (string);
  'node'?: (_lastmile_v1_NodeStatus | null);
  'certificates'?: (_lastmile_v1_CertificateStatus | null);
  'renewals'?: (_lastmile_v1_RenewalLines | null);
  'alarms'?: (_lastmile_v1_Alarm)[];
}

export interface GetStatusResponse__Output {
  'state': (string);
  'warnings': (string)[];
  'version': (string);
  'origin': (string);
  'policyHash': (string);
  'policyLoadedAt': (string);
  'policyRefusal': (string);
  'logSize': (number);
  'checkpointSize': (number);
  'auditFailure': (string);
  'processes': (_lastmile_v1_ProcessStatus__Output)[];
  'tokens': (_lastmile_v1_TokenStatus__Output)[];
  'freezes': (_lastmile_v1_FreezeRecord__Output)[];
  'refusedHandshakes': ({[key: string]: number});
  'softwareGeneration': (number);
  'witnessedSize': (number);
  'witnesses': (_lastmile_v1_WitnessStatus__Output)[];
  'reads': ({[key: string]: number});
  'clock': (_lastmile_v1_ClockStatus__Output | null);
  'notServing': (string)[];
  'publication': (_lastmile_v1_PublicationStatus__Output | null);
  'trustDomains': (_lastmile_v1_TrustDomainStatus__Output)[];
  'headsSize': (number);
  'sinks': (_lastmile_v1_SinkStatus__Output)[];
  'brokers': (_lastmile_v1_BrokerStatus__Output)[];
  'durability': (string);
  'node': (_lastmile_v1_NodeStatus__Output | null);
  'certificates': (_lastmile_v1_CertificateStatus__Output | null);
  'renewals': (_lastmile_v1_RenewalLines__Output | null);
  'alarms': (_lastmile_v1_Alarm__Output)[];
}
