# The remaining SQS and IAM settings. Each one changes, appears or disappears between the two values of event_source.

locals {
  first = var.event_source == "shop"
}

data "aws_caller_identity" "current" {}

data "aws_iam_policy" "built_in" {
  name = "AmazonSQSReadOnlyAccess"
}

resource "aws_sqs_queue" "tuned" {
  name                       = "${var.name}-tuned"
  delay_seconds              = local.first ? 5 : null
  max_message_size           = local.first ? 2048 : null
  message_retention_seconds  = local.first ? 600 : null
  receive_wait_time_seconds  = local.first ? 10 : null
  visibility_timeout_seconds = local.first ? 90 : null
  sqs_managed_sse_enabled    = true
  tags                       = { (var.event_source) = "yes" }
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Sid       = var.event_source
      Effect    = "Allow"
      Principal = { AWS = data.aws_caller_identity.current.account_id }
      Action    = "sqs:SendMessage"
      Resource  = "arn:aws:sqs:*:*:${var.name}-tuned"
    }]
  })
}

resource "aws_sqs_queue_redrive_policy" "tuned" {
  count          = local.first ? 1 : 0
  queue_url      = aws_sqs_queue.tuned.url
  redrive_policy = jsonencode({ deadLetterTargetArn = aws_sqs_queue.dead_letters.arn, maxReceiveCount = 2 })
}

resource "aws_sqs_queue" "ordered" {
  name                        = "${var.name}-ordered.fifo"
  fifo_queue                  = true
  content_based_deduplication = local.first
  deduplication_scope         = local.first ? "messageGroup" : "queue"
  fifo_throughput_limit       = local.first ? "perMessageGroupId" : "perQueue"
}

resource "aws_iam_user" "tuned" {
  name                 = "${var.name}-tuned"
  path                 = "/team/"
  permissions_boundary = local.first ? data.aws_iam_policy.built_in.arn : null
  force_destroy        = true
}

resource "aws_iam_user_policy" "tuned" {
  user   = aws_iam_user.tuned.name
  policy = data.aws_iam_policy_document.publish.json
}

resource "aws_iam_access_key" "tuned" {
  user   = aws_iam_user.tuned.name
  status = local.first ? "Active" : "Inactive"
}

resource "aws_iam_role" "tuned" {
  name                  = "${var.name}-tuned"
  path                  = "/team/"
  max_session_duration  = local.first ? 7200 : null
  permissions_boundary  = local.first ? null : data.aws_iam_policy.built_in.arn
  force_detach_policies = true
  assume_role_policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Sid       = var.event_source
      Effect    = "Allow"
      Principal = { AWS = aws_iam_user.tuned.arn }
      Action    = "sts:AssumeRole"
    }]
  })
}

resource "aws_iam_policy" "tuned" {
  name        = "${var.name}-tuned"
  path        = "/team/"
  description = "Publishes events"
  policy      = data.aws_iam_policy_document.publish.json
}

resource "aws_iam_policy_attachment" "tuned" {
  name       = var.name
  policy_arn = aws_iam_policy.tuned.arn
  users      = local.first ? [aws_iam_user.tuned.name] : []
  roles      = [aws_iam_role.tuned.name]
}
