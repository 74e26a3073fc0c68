# Two pipes, whose parameters change, appear or disappear between the two values of event_source.

resource "aws_sqs_queue" "piped" {
  name = "${var.name}-piped"
}

resource "aws_iam_role" "pipes" {
  name = "${var.name}-pipes"
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Principal = { Service = "pipes.amazonaws.com" }, Action = "sts:AssumeRole" }]
  })
}

resource "aws_pipes_pipe" "queue" {
  name          = var.name
  role_arn      = aws_iam_role.pipes.arn
  desired_state = local.first ? "RUNNING" : "STOPPED"
  source        = aws_sqs_queue.piped.arn
  enrichment    = local.first ? var.function_arn : null
  target        = local.first ? aws_cloudwatch_event_bus.this.arn : aws_sqs_queue.dead_letters.arn

  source_parameters {
    dynamic "filter_criteria" {
      for_each = local.first ? [1] : []
      content {
        filter {
          pattern = jsonencode({ body = { source = [var.event_source] } })
        }
      }
    }
    sqs_queue_parameters {
      batch_size                         = local.first ? 5 : 1
      maximum_batching_window_in_seconds = local.first ? 2 : 0
    }
  }

  dynamic "enrichment_parameters" {
    for_each = local.first ? [1] : []
    content {
      input_template = "<$.body>"
    }
  }

  dynamic "target_parameters" {
    for_each = local.first ? [1] : []
    content {
      input_template = "{\"id\": <$.id>}"
      eventbridge_event_bus_parameters {
        source      = "pipe"
        detail_type = "order"
      }
    }
  }
}

resource "aws_cloudwatch_event_connection" "kafka" {
  name               = "${var.name}-kafka"
  authorization_type = "BASIC"

  auth_parameters {
    basic {
      username = "made-up"
      password = "made-up"
    }
  }
}

# The provider takes only the ARN of a secret, so this names the connection in that form.
locals {
  kafka_login = replace(
    replace(aws_cloudwatch_event_connection.kafka.arn, ":events:", ":secretsmanager:"),
    ":connection/", ":secret:events!connection/"
  )
}

# It stays stopped, so nothing connects.
resource "aws_pipes_pipe" "kafka" {
  name          = "${var.name}-kafka"
  role_arn      = aws_iam_role.pipes.arn
  desired_state = "STOPPED"
  source        = "smk://127.0.0.1:9092"
  target        = var.function_arn

  source_parameters {
    self_managed_kafka_parameters {
      topic_name = "orders"
      batch_size = local.first ? null : 50

      credentials {
        basic_auth          = local.first ? local.kafka_login : null
        sasl_scram_512_auth = local.first ? null : local.kafka_login
      }
    }
  }

  target_parameters {
    lambda_function_parameters {
      invocation_type = local.first ? "REQUEST_RESPONSE" : "FIRE_AND_FORGET"
    }
  }
}
