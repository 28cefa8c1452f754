import type * as grpc from '@grpc/grpc-js';
import type { MessageTypeDefinition } from '@grpc/proto-loader';

import type { AcceptedGap as _lastmile_v1_AcceptedGap, AcceptedGap__Output as _lastmile_v1_AcceptedGap__Output } from './lastmile/v1/AcceptedGap.ts';
import type { AnomalyFinding as _lastmile_v1_AnomalyFinding, AnomalyFinding__Output as _lastmile_v1_AnomalyFinding__Output } from './lastmile/v1/AnomalyFinding.ts';
import type { AttestBrokerRequest as _lastmile_v1_AttestBrokerRequest, AttestBrokerRequest__Output as _lastmile_v1_AttestBrokerRequest__Output } from './lastmile/v1/AttestBrokerRequest.ts';
import type { AttestBrokerResponse as _lastmile_v1_AttestBrokerResponse, AttestBrokerResponse__Output as _lastmile_v1_AttestBrokerResponse__Output } from './lastmile/v1/AttestBrokerResponse.ts';
import type { AuditClient as _lastmile_v1_AuditClient, AuditDefinition as _lastmile_v1_AuditDefinition } from './lastmile/v1/Audit.ts';
import type { Confirmation as _lastmile_v1_Confirmation, Confirmation__Output as _lastmile_v1_Confirmation__Output } from './lastmile/v1/Confirmation.ts';
import type { Confirmed as _lastmile_v1_Confirmed, Confirmed__Output as _lastmile_v1_Confirmed__Output } from './lastmile/v1/Confirmed.ts';
import type { CountRequest as _lastmile_v1_CountRequest, CountRequest__Output as _lastmile_v1_CountRequest__Output } from './lastmile/v1/CountRequest.ts';
import type { CountResponse as _lastmile_v1_CountResponse, CountResponse__Output as _lastmile_v1_CountResponse__Output } from './lastmile/v1/CountResponse.ts';
import type { CountUsesRequest as _lastmile_v1_CountUsesRequest, CountUsesRequest__Output as _lastmile_v1_CountUsesRequest__Output } from './lastmile/v1/CountUsesRequest.ts';
import type { CountUsesResponse as _lastmile_v1_CountUsesResponse, CountUsesResponse__Output as _lastmile_v1_CountUsesResponse__Output } from './lastmile/v1/CountUsesResponse.ts';
import type { EntryCondition as _lastmile_v1_EntryCondition, EntryCondition__Output as _lastmile_v1_EntryCondition__Output } from './lastmile/v1/EntryCondition.ts';
import type { EntryExplanation as _lastmile_v1_EntryExplanation, EntryExplanation__Output as _lastmile_v1_EntryExplanation__Output } from './lastmile/v1/EntryExplanation.ts';
import type { EntryFilter as _lastmile_v1_EntryFilter, EntryFilter__Output as _lastmile_v1_EntryFilter__Output } from './lastmile/v1/EntryFilter.ts';
import type { EntryGroup as _lastmile_v1_EntryGroup, EntryGroup__Output as _lastmile_v1_EntryGroup__Output } from './lastmile/v1/EntryGroup.ts';
import type { ExpectedPattern as _lastmile_v1_ExpectedPattern, ExpectedPattern__Output as _lastmile_v1_ExpectedPattern__Output } from './lastmile/v1/ExpectedPattern.ts';
import type { ExportRequest as _lastmile_v1_ExportRequest, ExportRequest__Output as _lastmile_v1_ExportRequest__Output } from './lastmile/v1/ExportRequest.ts';
import type { ExportResponse as _lastmile_v1_ExportResponse, ExportResponse__Output as _lastmile_v1_ExportResponse__Output } from './lastmile/v1/ExportResponse.ts';
import type { FormerMemberLog as _lastmile_v1_FormerMemberLog, FormerMemberLog__Output as _lastmile_v1_FormerMemberLog__Output } from './lastmile/v1/FormerMemberLog.ts';
import type { GetAccessRequest as _lastmile_v1_GetAccessRequest, GetAccessRequest__Output as _lastmile_v1_GetAccessRequest__Output } from './lastmile/v1/GetAccessRequest.ts';
import type { GetAccessResponse as _lastmile_v1_GetAccessResponse, GetAccessResponse__Output as _lastmile_v1_GetAccessResponse__Output } from './lastmile/v1/GetAccessResponse.ts';
import type { GetCheckpointRequest as _lastmile_v1_GetCheckpointRequest, GetCheckpointRequest__Output as _lastmile_v1_GetCheckpointRequest__Output } from './lastmile/v1/GetCheckpointRequest.ts';
import type { GetCheckpointResponse as _lastmile_v1_GetCheckpointResponse, GetCheckpointResponse__Output as _lastmile_v1_GetCheckpointResponse__Output } from './lastmile/v1/GetCheckpointResponse.ts';
import type { GetEntryRequest as _lastmile_v1_GetEntryRequest, GetEntryRequest__Output as _lastmile_v1_GetEntryRequest__Output } from './lastmile/v1/GetEntryRequest.ts';
import type { GetEntryResponse as _lastmile_v1_GetEntryResponse, GetEntryResponse__Output as _lastmile_v1_GetEntryResponse__Output } from './lastmile/v1/GetEntryResponse.ts';
import type { GetEvidenceRequest as _lastmile_v1_GetEvidenceRequest, GetEvidenceRequest__Output as _lastmile_v1_GetEvidenceRequest__Output } from './lastmile/v1/GetEvidenceRequest.ts';
import type { GetEvidenceResponse as _lastmile_v1_GetEvidenceResponse, GetEvidenceResponse__Output as _lastmile_v1_GetEvidenceResponse__Output } from './lastmile/v1/GetEvidenceResponse.ts';
import type { GetProofRequest as _lastmile_v1_GetProofRequest, GetProofRequest__Output as _lastmile_v1_GetProofRequest__Output } from './lastmile/v1/GetProofRequest.ts';
import type { GetProofResponse as _lastmile_v1_GetProofResponse, GetProofResponse__Output as _lastmile_v1_GetProofResponse__Output } from './lastmile/v1/GetProofResponse.ts';
import type { ListFindingsRequest as _lastmile_v1_ListFindingsRequest, ListFindingsRequest__Output as _lastmile_v1_ListFindingsRequest__Output } from './lastmile/v1/ListFindingsRequest.ts';
import type { ListFindingsResponse as _lastmile_v1_ListFindingsResponse, ListFindingsResponse__Output as _lastmile_v1_ListFindingsResponse__Output } from './lastmile/v1/ListFindingsResponse.ts';
import type { LogLoss as _lastmile_v1_LogLoss, LogLoss__Output as _lastmile_v1_LogLoss__Output } from './lastmile/v1/LogLoss.ts';
import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from './lastmile/v1/LogPosition.ts';
import type { LogStart as _lastmile_v1_LogStart, LogStart__Output as _lastmile_v1_LogStart__Output } from './lastmile/v1/LogStart.ts';
import type { LoggedEntry as _lastmile_v1_LoggedEntry, LoggedEntry__Output as _lastmile_v1_LoggedEntry__Output } from './lastmile/v1/LoggedEntry.ts';
import type { MemberAddress as _lastmile_v1_MemberAddress, MemberAddress__Output as _lastmile_v1_MemberAddress__Output } from './lastmile/v1/MemberAddress.ts';
import type { QueryRequest as _lastmile_v1_QueryRequest, QueryRequest__Output as _lastmile_v1_QueryRequest__Output } from './lastmile/v1/QueryRequest.ts';
import type { QueryResponse as _lastmile_v1_QueryResponse, QueryResponse__Output as _lastmile_v1_QueryResponse__Output } from './lastmile/v1/QueryResponse.ts';
import type { ReadTileRequest as _lastmile_v1_ReadTileRequest, ReadTileRequest__Output as _lastmile_v1_ReadTileRequest__Output } from './lastmile/v1/ReadTileRequest.ts';
import type { ReadTileResponse as _lastmile_v1_ReadTileResponse, ReadTileResponse__Output as _lastmile_v1_ReadTileResponse__Output } from './lastmile/v1/ReadTileResponse.ts';
import type { ReconcileRequest as _lastmile_v1_ReconcileRequest, ReconcileRequest__Output as _lastmile_v1_ReconcileRequest__Output } from './lastmile/v1/ReconcileRequest.ts';
import type { ReconcileResponse as _lastmile_v1_ReconcileResponse, ReconcileResponse__Output as _lastmile_v1_ReconcileResponse__Output } from './lastmile/v1/ReconcileResponse.ts';
import type { ReconciledKey as _lastmile_v1_ReconciledKey, ReconciledKey__Output as _lastmile_v1_ReconciledKey__Output } from './lastmile/v1/ReconciledKey.ts';
import type { ReconciledToken as _lastmile_v1_ReconciledToken, ReconciledToken__Output as _lastmile_v1_ReconciledToken__Output } from './lastmile/v1/ReconciledToken.ts';
import type { ReconciliationFinding as _lastmile_v1_ReconciliationFinding, ReconciliationFinding__Output as _lastmile_v1_ReconciliationFinding__Output } from './lastmile/v1/ReconciliationFinding.ts';
import type { RecordRelintRequest as _lastmile_v1_RecordRelintRequest, RecordRelintRequest__Output as _lastmile_v1_RecordRelintRequest__Output } from './lastmile/v1/RecordRelintRequest.ts';
import type { RecordRelintResponse as _lastmile_v1_RecordRelintResponse, RecordRelintResponse__Output as _lastmile_v1_RecordRelintResponse__Output } from './lastmile/v1/RecordRelintResponse.ts';
import type { RequestContext as _lastmile_v1_RequestContext, RequestContext__Output as _lastmile_v1_RequestContext__Output } from './lastmile/v1/RequestContext.ts';
import type { Restriction as _lastmile_v1_Restriction, Restriction__Output as _lastmile_v1_Restriction__Output } from './lastmile/v1/Restriction.ts';
import type { TailRequest as _lastmile_v1_TailRequest, TailRequest__Output as _lastmile_v1_TailRequest__Output } from './lastmile/v1/TailRequest.ts';
import type { TailResponse as _lastmile_v1_TailResponse, TailResponse__Output as _lastmile_v1_TailResponse__Output } from './lastmile/v1/TailResponse.ts';
import type { UnconfirmedBroker as _lastmile_v1_UnconfirmedBroker, UnconfirmedBroker__Output as _lastmile_v1_UnconfirmedBroker__Output } from './lastmile/v1/UnconfirmedBroker.ts';
import type { UseTotal as _lastmile_v1_UseTotal, UseTotal__Output as _lastmile_v1_UseTotal__Output } from './lastmile/v1/UseTotal.ts';

type SubtypeConstructor<Constructor extends new (...args: any) => any, Subtype> = {
  new(...args: ConstructorParameters<Constructor>): Subtype;
};

export interface ProtoGrpcType {
  lastmile: {
    v1: {
      AcceptedGap: MessageTypeDefinition<_lastmile_v1_AcceptedGap, _lastmile_v1_AcceptedGap__Output>
      AnomalyFinding: MessageTypeDefinition<_lastmile_v1_AnomalyFinding, _lastmile_v1_AnomalyFinding__Output>
      AttestBrokerRequest: MessageTypeDefinition<_lastmile_v1_AttestBrokerRequest, _lastmile_v1_AttestBrokerRequest__Output>
      AttestBrokerResponse: MessageTypeDefinition<_lastmile_v1_AttestBrokerResponse, _lastmile_v1_AttestBrokerResponse__Output>
      Audit: SubtypeConstructor<typeof grpc.Client, _lastmile_v1_AuditClient> & { service: _lastmile_v1_AuditDefinition }
      Confirmation: MessageTypeDefinition<_lastmile_v1_Confirmation, _lastmile_v1_Confirmation__Output>
      Confirmed: MessageTypeDefinition<_lastmile_v1_Confirmed, _lastmile_v1_Confirmed__Output>
      CountRequest: MessageTypeDefinition<_lastmile_v1_CountRequest, _lastmile_v1_CountRequest__Output>
      CountResponse: MessageTypeDefinition<_lastmile_v1_CountResponse, _lastmile_v1_CountResponse__Output>
      CountUsesRequest: MessageTypeDefinition<_lastmile_v1_CountUsesRequest, _lastmile_v1_CountUsesRequest__Output>
      CountUsesResponse: MessageTypeDefinition<_lastmile_v1_CountUsesResponse, _lastmile_v1_CountUsesResponse__Output>
      EntryCondition: MessageTypeDefinition<_lastmile_v1_EntryCondition, _lastmile_v1_EntryCondition__Output>
      EntryExplanation: MessageTypeDefinition<_lastmile_v1_EntryExplanation, _lastmile_v1_EntryExplanation__Output>
      EntryFilter: MessageTypeDefinition<_lastmile_v1_EntryFilter, _lastmile_v1_EntryFilter__Output>
      EntryGroup: MessageTypeDefinition<_lastmile_v1_EntryGroup, _lastmile_v1_EntryGroup__Output>
      ExpectedPattern: MessageTypeDefinition<_lastmile_v1_ExpectedPattern, _lastmile_v1_ExpectedPattern__Output>
      ExportRequest: MessageTypeDefinition<_lastmile_v1_ExportRequest, _lastmile_v1_ExportRequest__Output>
      ExportResponse: MessageTypeDefinition<_lastmile_v1_ExportResponse, _lastmile_v1_ExportResponse__Output>
      FormerMemberLog: MessageTypeDefinition<_lastmile_v1_FormerMemberLog, _lastmile_v1_FormerMemberLog__Output>
      GetAccessRequest: MessageTypeDefinition<_lastmile_v1_GetAccessRequest, _lastmile_v1_GetAccessRequest__Output>
      GetAccessResponse: MessageTypeDefinition<_lastmile_v1_GetAccessResponse, _lastmile_v1_GetAccessResponse__Output>
      GetCheckpointRequest: MessageTypeDefinition<_lastmile_v1_GetCheckpointRequest, _lastmile_v1_GetCheckpointRequest__Output>
      GetCheckpointResponse: MessageTypeDefinition<_lastmile_v1_GetCheckpointResponse, _lastmile_v1_GetCheckpointResponse__Output>
      GetEntryRequest: MessageTypeDefinition<_lastmile_v1_GetEntryRequest, _lastmile_v1_GetEntryRequest__Output>
      GetEntryResponse: MessageTypeDefinition<_lastmile_v1_GetEntryResponse, _lastmile_v1_GetEntryResponse__Output>
      GetEvidenceRequest: MessageTypeDefinition<_lastmile_v1_GetEvidenceRequest, _lastmile_v1_GetEvidenceRequest__Output>
      GetEvidenceResponse: MessageTypeDefinition<_lastmile_v1_GetEvidenceResponse, _lastmile_v1_GetEvidenceResponse__Output>
      GetProofRequest: MessageTypeDefinition<_lastmile_v1_GetProofRequest, _lastmile_v1_GetProofRequest__Output>
      GetProofResponse: MessageTypeDefinition<_lastmile_v1_GetProofResponse, _lastmile_v1_GetProofResponse__Output>
      ListFindingsRequest: MessageTypeDefinition<_lastmile_v1_ListFindingsRequest, _lastmile_v1_ListFindingsRequest__Output>
      ListFindingsResponse: MessageTypeDefinition<_lastmile_v1_ListFindingsResponse, _lastmile_v1_ListFindingsResponse__Output>
      LogLoss: MessageTypeDefinition<_lastmile_v1_LogLoss, _lastmile_v1_LogLoss__Output>
      LogPosition: MessageTypeDefinition<_lastmile_v1_LogPosition, _lastmile_v1_LogPosition__Output>
      LogStart: MessageTypeDefinition<_lastmile_v1_LogStart, _lastmile_v1_LogStart__Output>
      LoggedEntry: MessageTypeDefinition<_lastmile_v1_LoggedEntry, _lastmile_v1_LoggedEntry__Output>
      MemberAddress: MessageTypeDefinition<_lastmile_v1_MemberAddress, _lastmile_v1_MemberAddress__Output>
      QueryRequest: MessageTypeDefinition<_lastmile_v1_QueryRequest, _lastmile_v1_QueryRequest__Output>
      QueryResponse: MessageTypeDefinition<_lastmile_v1_QueryResponse, _lastmile_v1_QueryResponse__Output>
      ReadTileRequest: MessageTypeDefinition<_lastmile_v1_ReadTileRequest, _lastmile_v1_ReadTileRequest__Output>
      ReadTileResponse: MessageTypeDefinition<_lastmile_v1_ReadTileResponse, _lastmile_v1_ReadTileResponse__Output>
      ReconcileRequest: MessageTypeDefinition<_lastmile_v1_ReconcileRequest, _lastmile_v1_ReconcileRequest__Output>
      ReconcileResponse: MessageTypeDefinition<_lastmile_v1_ReconcileResponse, _lastmile_v1_ReconcileResponse__Output>
      ReconciledKey: MessageTypeDefinition<_lastmile_v1_ReconciledKey, _lastmile_v1_ReconciledKey__Output>
      ReconciledToken: MessageTypeDefinition<_lastmile_v1_ReconciledToken, _lastmile_v1_ReconciledToken__Output>
      ReconciliationFinding: MessageTypeDefinition<_lastmile_v1_ReconciliationFinding, _lastmile_v1_ReconciliationFinding__Output>
      RecordRelintRequest: MessageTypeDefinition<_lastmile_v1_RecordRelintRequest, _lastmile_v1_RecordRelintRequest__Output>
      RecordRelintResponse: MessageTypeDefinition<_lastmile_v1_RecordRelintResponse, _lastmile_v1_RecordRelintResponse__Output>
      RequestContext: MessageTypeDefinition<_lastmile_v1_RequestContext, _lastmile_v1_RequestContext__Output>
      Restriction: MessageTypeDefinition<_lastmile_v1_Restriction, _lastmile_v1_Restriction__Output>
      TailRequest: MessageTypeDefinition<_lastmile_v1_TailRequest, _lastmile_v1_TailRequest__Output>
      TailResponse: MessageTypeDefinition<_lastmile_v1_TailResponse, _lastmile_v1_TailResponse__Output>
      UnconfirmedBroker: MessageTypeDefinition<_lastmile_v1_UnconfirmedBroker, _lastmile_v1_UnconfirmedBroker__Output>
      UseTotal: MessageTypeDefinition<_lastmile_v1_UseTotal, _lastmile_v1_UseTotal__Output>
    }
  }
}

