# The stack of test_stack.py. Nothing in it is specific to Bascule: endpoint, CA and credentials come from aws.env.

terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}

variable "name" {}
variable "event_source" {}
variable "webhook" {}

provider "aws" {
  default_tags {
    tags = { source = var.event_source }
  }
}

locals {
  service = { Service = "events.amazonaws.com" }
}

resource "aws_cloudwatch_event_bus" "this" {
  name        = var.name
  description = "Events from ${var.event_source}"
}

resource "aws_cloudwatch_event_permission" "partner" {
  event_bus_name = aws_cloudwatch_event_bus.this.name
  principal      = "111111111111"
  statement_id   = "partner"
}

resource "aws_cloudwatch_event_rule" "this" {
  name           = var.name
  event_bus_name = aws_cloudwatch_event_bus.this.name
  event_pattern  = jsonencode({ source = [var.event_source] })
}

resource "aws_cloudwatch_event_rule" "nightly" {
  name                = var.name
  schedule_expression = "cron(0 2 * * ? *)"
}

resource "aws_cloudwatch_event_target" "queue" {
  rule           = aws_cloudwatch_event_rule.this.name
  event_bus_name = aws_cloudwatch_event_bus.this.name
  arn            = aws_sqs_queue.this.arn
  role_arn       = aws_iam_role.this.arn
}

resource "aws_cloudwatch_event_target" "webhook" {
  rule           = aws_cloudwatch_event_rule.this.name
  event_bus_name = aws_cloudwatch_event_bus.this.name
  arn            = aws_cloudwatch_event_api_destination.this.arn
  role_arn       = aws_iam_role.this.arn

  http_target {
    header_parameters = { X-Source = var.event_source }
  }
  input_transformer {
    input_paths    = { id = "$.detail.id" }
    input_template = "{\"order\": <id>}"
  }
  retry_policy {
    maximum_retry_attempts       = 3
    maximum_event_age_in_seconds = 3600
  }
  dead_letter_config {
    arn = aws_sqs_queue.dead_letters.arn
  }
}

resource "aws_cloudwatch_event_connection" "this" {
  name               = var.name
  authorization_type = "API_KEY"

  auth_parameters {
    api_key {
      key   = "X-Key"
      value = "key-of-${var.event_source}"
    }
    invocation_http_parameters {
      header {
        key             = "X-Tenant"
        value           = "acme"
        is_value_secret = true
      }
    }
  }
}

resource "aws_cloudwatch_event_api_destination" "this" {
  name                = var.name
  connection_arn      = aws_cloudwatch_event_connection.this.arn
  invocation_endpoint = "${var.webhook}/${var.event_source}"
  http_method         = "POST"
}

resource "aws_sqs_queue" "this" {
  name           = var.name
  redrive_policy = jsonencode({ deadLetterTargetArn = aws_sqs_queue.dead_letters.arn, maxReceiveCount = 5 })
}

resource "aws_sqs_queue" "dead_letters" {
  name = "${var.name}-dead-letters"
}

resource "aws_sqs_queue_policy" "dead_letters" {
  queue_url = aws_sqs_queue.dead_letters.url
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Principal = local.service
      Action    = "sqs:SendMessage"
      Resource  = aws_sqs_queue.dead_letters.arn
      Condition = { ArnEquals = { "aws:SourceArn" = aws_cloudwatch_event_rule.this.arn } }
    }]
  })
}

resource "aws_iam_role" "this" {
  name        = var.name
  description = "Delivers events from ${var.event_source}"
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Principal = local.service, Action = "sts:AssumeRole" }]
  })
}

data "aws_iam_policy_document" "deliver" {
  statement {
    actions   = ["sqs:SendMessage", "events:InvokeApiDestination"]
    resources = [aws_sqs_queue.this.arn, aws_cloudwatch_event_api_destination.this.arn]
  }
}

resource "aws_iam_role_policy" "deliver" {
  role   = aws_iam_role.this.name
  policy = data.aws_iam_policy_document.deliver.json
}

data "aws_iam_policy_document" "publish" {
  statement {
    sid       = var.event_source
    actions   = ["events:PutEvents"]
    resources = [aws_cloudwatch_event_bus.this.arn]
  }
}

resource "aws_iam_policy" "publish" {
  name   = var.name
  policy = data.aws_iam_policy_document.publish.json
}

resource "aws_iam_role_policy_attachment" "publish" {
  role       = aws_iam_role.this.name
  policy_arn = aws_iam_policy.publish.arn
}

resource "aws_iam_user" "publisher" {
  name = var.name
}

resource "aws_iam_user_policy_attachment" "publish" {
  user       = aws_iam_user.publisher.name
  policy_arn = aws_iam_policy.publish.arn
}

resource "aws_iam_access_key" "publisher" {
  user = aws_iam_user.publisher.name
}
