# Alarms for a whole account: `bascule apply` this folder. Add EventBusName and Rule to narrow one. See docs/operate/alarms.md.
Alarms:
- Name: failed-invocations
  Description: Deliveries failed permanently. See docs/troubleshooting.md#dead-letters
  MetricName: FailedInvocations
  EvaluationPeriods: 5
  DatapointsToAlarm: 1
- Name: backlog
  Description: An event has waited for five minutes. See docs/troubleshooting.md#backlog
  MetricName: ApproximateBacklogAge
  Threshold: 300
  TreatMissingData: IGNORE
- Name: refused-events
  Description: A bus refused events. See docs/troubleshooting.md#events-refused
  MetricName: RefusedEvents
  EvaluationPeriods: 5
  DatapointsToAlarm: 1
- Name: unmatched-events
  Description: More events than usual match no rule. See docs/troubleshooting.md#events-match-no-rule
  MetricName: UnmatchedEvents
  ComparisonOperator: GREATER_THAN_UPPER_THRESHOLD
  EvaluationPeriods: 3
- Name: unusual-traffic
  Description: Many more or fewer events arrive than in the half hour before.
  MetricName: EventsPublished
  ComparisonOperator: LESS_THAN_LOWER_OR_GREATER_THAN_UPPER_THRESHOLD
  EvaluationPeriods: 3
